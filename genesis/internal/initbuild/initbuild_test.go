package initbuild

import (
	"bytes"
	"crypto/ed25519"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/prebuilt"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// release is the source of one module, and a carried directory with its program.
type release struct {
	*testing.T
	repo     *testenv.Repo
	carried  string
	compiler toolchain.Host
}

func newRelease(t *testing.T) release { return newReleaseOf(t, "app") }

func newReleaseOf(t *testing.T, module string) release {
	t.Helper()
	compiler, err := LocalGoToolchain(t.Context())
	must(t, err)
	r := release{t, testenv.Git(t), t.TempDir(), compiler}
	r.repo.Write("modules/"+module+"/module.json", `{"name": "`+module+`", "artifacts": {"server": {"kind": "bundle", "path": ".", "language": "go"}},
  "resources": [{"id": "server", "type": "container", "artifact": "server"}]}`)
	r.repo.Write("modules/"+module+"/go.mod", "module example.org/app\n\ngo 1.24\n")
	r.repo.Write("modules/"+module+"/main.go", "package main\n\nfunc main() { println(`honest`) }\n")
	r.repo.Commit("Add app")
	must(t, prebuilt.Writer{CarriedDir: r.carried, Arch: runtime.GOARCH, Compiler: compiler, Out: io.Discard}.Write(t.Context(), r.repo.Bare, []string{module}))
	return r
}

// install runs the initial build of a new installation, and returns its output and the module's result.
func (r release) install() (Build, string, *schema.Result, error) {
	r.Helper()
	var out bytes.Buffer
	b := Build{
		Layout: layout.Layout{Dir: r.TempDir()}, Carried: r.carried, GitAddress: "127.0.0.1:0", SourceURL: "https://10.0.0.5:7404/mesh.git",
		Registry: registrytest.Start(r).Client(r), SigningKey: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), Out: &out,
	}
	must(r.T, os.MkdirAll(b.Layout.TempDir(), 0o700))
	_, err := source.Import(r.Context(), b.Layout, r.repo.Bare)
	must(r.T, err)
	if _, err := b.Run(r.Context()); err != nil {
		return b, out.String(), nil, err
	}
	result, err := b.Layout.ReadResult("app")
	return b, out.String(), result, err
}

// verify runs the job of `mesh build --verify`.
func (r release) verify(b Build, stored *schema.Result) schema.Result {
	r.Helper()
	worker := &builder.Builder{
		Name: "n1", Work: r.TempDir(), Registry: b.Registry, AllowLocal: true, CloneFrom: map[string]string{b.SourceURL: r.repo.Bare},
		Toolchains: map[string]toolchain.Toolchain{compile.Go: r.compiler},
	}
	must(r.T, worker.Start(r.Context()))
	defer worker.Close()
	return worker.Build(r.Context(), schema.Job{
		Schema: schema.Version, ID: newBuildID(), Repository: b.SourceURL, Path: "modules/app", Ref: "refs/heads/main", Verify: true,
		Current: &schema.CurrentManifest{Digest: stored.Digest, Tree: stored.Tree, Recipe: stored.Manifest.Recipe},
	}, nil)
}

func (r release) replaceInFile(name, from, to string) (before, after []byte) {
	r.Helper()
	file := filepath.Join(r.carried, "programs", name)
	before, err := os.ReadFile(file)
	must(r.T, err)
	encode := bytes.Clone
	if filepath.Ext(name) == ".zst" {
		before, err = zstd.DecodeTo(nil, before)
		must(r.T, err)
		encode = func(plain []byte) []byte { return zstd.EncodeTo(nil, plain) }
	}
	after = bytes.ReplaceAll(before, []byte(from), []byte(to))
	must(r.T, os.WriteFile(file, encode(after), 0o600))
	return before, after
}

func TestPrebuiltProgramGivesTheManifestOfACompiledOne(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	b, out, stored, err := r.install()
	if err != nil || !strings.HasSuffix(out, "prebuilt\n") {
		t.Fatalf("output = %q, error = %v; want a prebuilt module", out, err)
	}
	if got := r.verify(b, stored); got.Outcome != schema.OutcomeUnchanged || !strings.Contains(got.Log, "server matches the stored digest") {
		t.Errorf("verification ended as %s, want unchanged with a match:\n%s", got.Outcome, got.Log)
	}
	r.carried = t.TempDir()
	_, out, compiled, err := r.install()
	if err != nil || !strings.HasSuffix(out, "from source\n") || compiled.Digest != stored.Digest {
		t.Errorf("without prebuilt programs: output = %q, error = %v; want manifest %s from source", out, err, stored.Digest)
	}
}

func TestChangedSourceIsCompiled(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	r.repo.Write("modules/app/main.go", "package main\n\nfunc main() { println(`patched`) }\n")
	r.repo.Commit("Patch app")
	if _, out, _, err := r.install(); err != nil || !strings.HasSuffix(out, "from source\n") {
		t.Errorf("output = %q, error = %v; want a module from source", out, err)
	}
}

func TestUpgradePublishesProgramsOnlyForTheirOwnSource(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	b, _, stored, err := r.install()
	must(t, err)
	check := func(current string, wantResults, wantDone int) {
		t.Helper()
		results, done, err := b.PublishPrebuilt(t.Context(), "app", map[string]string{"app": current, "other": ""})
		must(t, err)
		if len(results) != wantResults || len(done) != wantDone {
			t.Errorf("%d results, done = %q; want %d and %d modules", len(results), done, wantResults, wantDone)
		}
	}
	check("", 1, 1)
	check(stored.Digest, 0, 1)
	r.repo.Write("modules/app/plugin.go", "package main\n")
	r.repo.Commit("Add a plugin")
	_, err = source.Import(t.Context(), b.Layout, r.repo.Bare)
	must(t, err)
	check(stored.Digest, 0, 0)
}

func TestDamagedProgramIsRefusedAndTamperedOneFailsVerification(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	before, after := r.replaceInFile("app/app.zst", "honest", "hacked")
	if _, _, _, err := r.install(); err == nil || !strings.Contains(err.Error(), "app/app.zst is damaged") || !strings.Contains(err.Error(), "package again") {
		t.Errorf("error = %v, want the damaged file and a remedy", err)
	}
	r.replaceInFile("index.json", schema.Digest(before), schema.Digest(after))
	b, _, stored, err := r.install()
	must(t, err)
	got := r.verify(b, stored)
	if got.Outcome != schema.OutcomeFailed || got.Error.Reason != builder.ReasonStoredDiffers || got.Reproducible["server"].Same {
		t.Errorf("verification ended as %s with %+v and %+v, want %s", got.Outcome, got.Error, got.Reproducible, builder.ReasonStoredDiffers)
	}
}

func TestVerificationFailsForAnImageWithAnotherProgram(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	b, _, stored, err := r.install()
	must(t, err)
	other, err := registrytest.PushImage(t.Context(), b.Registry, registry.ImageRepository("app", "server"), "another program")
	must(t, err)
	server := stored.Manifest.Artifacts["server"]
	stored.Manifest.Resources[0].Image = strings.Replace(stored.Manifest.Resources[0].Image, server.Image, other.Digest, 1)
	server.Image = other.Digest
	stored.Manifest.Artifacts["server"] = server
	stored.Digest, err = b.Registry.PublishManifest(t.Context(), *stored.Manifest, []registry.Layer{{
		Artifact: "server", Digest: server.Digest, Size: server.Size, MediaType: server.MediaType,
		Open: func() (io.ReadCloser, error) {
			blob, _, err := b.Registry.Blob(t.Context(), registry.ManifestRepository("app"), server.Digest)
			return blob, err
		},
	}}, nil)
	must(t, err)
	if got := r.verify(b, stored); got.Error == nil || got.Error.Reason != builder.ReasonStoredDiffers {
		t.Errorf("verification ended as %s, want %s:\n%s", got.Outcome, builder.ReasonStoredDiffers, got.Log)
	}
}

func TestProgramsOfAnotherArchitectureAreRefused(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	r.replaceInFile("index.json", `"`+runtime.GOARCH+`"`, `"riscv64"`)
	if _, _, _, err := r.install(); err == nil || !strings.Contains(err.Error(), "are for riscv64") {
		t.Errorf("error = %v, want one that names the architecture", err)
	}
}
