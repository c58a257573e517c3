package initbuild

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const releaseGo = "local.mesh/golang:1.27"

// firstUse is a mesh that has imported the program of mesh-redis, and has no Go.
type firstUse struct {
	release
	client   *registry.Client
	importer images.Importer
}

func newFirstUse(t *testing.T) firstUse {
	t.Helper()
	f := firstUse{newReleaseOf(t, "mesh-redis"), registrytest.Start(t).Client(t), images.Importer{Layout: layout.Layout{Dir: t.TempDir()}, Out: io.Discard}}
	must(t, os.MkdirAll(f.importer.Layout.TempDir(), 0o700))
	must(t, f.importer.ImportPrograms(t.Context(), f.client, f.carried))
	return f
}

func (f firstUse) goImage(name string) toolchain.Toolchain {
	return &toolchain.Container{Language: compile.Go, Registry: f.client, Image: name}
}

func (f firstUse) build(t *testing.T, compiler toolchain.Toolchain, job schema.Job) schema.Result {
	t.Helper()
	worker := &builder.Builder{
		Name: "n1", Work: t.TempDir(), Registry: f.client, AllowLocal: true, Toolchains: map[string]toolchain.Toolchain{compile.Go: compiler},
	}
	must(t, worker.Start(t.Context()))
	defer worker.Close()
	job.Schema = schema.Version
	job.ID = newBuildID()
	job.Repository = f.repo.Bare
	job.Path = "modules/mesh-redis"
	job.Ref = "refs/heads/main"
	return worker.Build(t.Context(), job, nil)
}

func TestFirstUseTakesThePackagedProgram(t *testing.T) {
	t.Parallel()
	f := newFirstUse(t)
	native := []string{"linux/" + runtime.GOARCH}
	got := f.build(t, f.goImage(releaseGo), schema.Job{Targets: &schema.Targets{Required: native}})
	compiled := f.build(t, f.compiler, schema.Job{})
	if got.Outcome != schema.OutcomeBuilt || got.Digest != compiled.Digest {
		t.Fatalf("the build ended as %s with manifest %q, want the compiled one, %q:\n%s", got.Outcome, got.Digest, compiled.Digest, got.Log)
	}

	wantCompiler := func(t *testing.T, image string, job schema.Job) {
		t.Helper()
		if got := f.build(t, f.goImage(image), job); got.Error == nil || got.Error.Reason != builder.ReasonNoToolchain {
			t.Errorf("error = %+v, want %s, because the build needs Go:\n%s", got.Error, builder.ReasonNoToolchain, got.Log)
		}
	}
	for name, c := range map[string]struct {
		image string
		job   schema.Job
	}{
		"verification":      {job: schema.Job{Verify: true}},
		"no cache":          {job: schema.Job{NoCache: true}},
		"compiled before":   {job: schema.Job{Toolchains: map[string]string{releaseGo: got.Digest}}},
		"a second platform": {job: schema.Job{Targets: &schema.Targets{Required: native, Optional: []string{"linux/riscv64"}}}},
		"the operator's Go": {image: "local.mesh/patched-go:1"},
	} {
		t.Run(name, func(t *testing.T) { wantCompiler(t, cmp.Or(c.image, releaseGo), c.job) })
	}
	t.Run("changed source", func(t *testing.T) {
		f.repo.Write("modules/mesh-redis/patch.go", "package main\n")
		f.repo.Commit("Patch the provider")
		wantCompiler(t, releaseGo, schema.Job{})
	})
}

func TestOmittedGoIsReplacedByItsPublicImage(t *testing.T) {
	t.Parallel()
	f := newFirstUse(t)
	standIn := func(content, arch string) string {
		file := filepath.Join(t.TempDir(), "program")
		must(t, os.WriteFile(file, []byte(content), 0o600))
		image, err := carried.System{Arch: arch}.Registry(file)(t.Context(), t.TempDir())
		must(t, err)
		return image.Dir
	}
	must(t, f.client.PushReleaseLayout(t.Context(), registry.ReleaseLayout{Dir: standIn("omitted", runtime.GOARCH), Defer: true}, releaseGo))
	f.repo.Write("modules/mesh-redis/patch.go", "package main\n")
	f.repo.Commit("Patch the provider")
	compiled := f.build(t, f.compiler, schema.Job{})
	if compiled.Error != nil {
		t.Fatal(compiled.Log)
	}
	public := "docker.io/library/golang:" + strings.TrimPrefix(runtime.Version(), "go")
	buildWithImageFor := func(arch string) schema.Result {
		_, err := f.client.PushLayout(t.Context(), standIn("public", arch), public)
		must(t, err)
		current := &schema.CurrentManifest{Digest: compiled.Digest, Tree: compiled.Tree, Recipe: compiled.Manifest.Recipe}
		return f.build(t, f.goImage(releaseGo), schema.Job{Current: current, Toolchains: map[string]string{}})
	}
	if got := buildWithImageFor("riscv64"); got.Error == nil || !strings.Contains(got.Error.Remedy, "--upgrade --complete") {
		t.Errorf("with an unusable public image, error = %+v, want the command that installs Go", got.Error)
	}
	if got := buildWithImageFor(runtime.GOARCH); got.Outcome != schema.OutcomeUnchanged || got.Toolchains[public] == "" {
		t.Errorf("the build ended as %s with %v, want the same recipe from %s:\n%s", got.Outcome, got.Toolchains, public, got.Log)
	}
}
