package builder_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// compileProgram compiles Go source and returns the content of the static binary.
func compileProgram(t testing.TB, source string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", "-ldflags=-s -w", "-o", "prog", "main.go")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v: %s", err, out)
	}
	program, err := os.ReadFile(filepath.Join(dir, "prog"))
	if err != nil {
		t.Fatal(err)
	}
	return string(program)
}

func writeProgram(t testing.TB, repo *testenv.Repo, path, content string) {
	t.Helper()
	repo.Write(path, content)
	if err := os.Chmod(filepath.Join(repo.Dir, path), 0o755); err != nil {
		t.Fatal(err)
	}
}

// runImage runs an image from the mesh's registry, such as "modules/x/y@sha256:…", and returns its output.
func (r *testRig) runImage(image string, command ...string) string {
	r.t.Helper()
	tag := r.Engine.Tag("run-" + strings.ToLower(filepath.Base(r.t.Name())))
	r.loadImage(image, tag)
	defer func() {
		if err := r.Engine.Remove(r.t.Context(), tag); err != nil {
			r.t.Error(err)
		}
	}()
	var lines []string
	err := r.Engine.Run(r.t.Context(), engine.RunSpec{Image: tag, Command: command, Network: "none"}, func(line string) { lines = append(lines, line) })
	if err != nil {
		r.t.Fatalf("run container: %v: %q", err, lines)
	}
	return strings.Join(lines, "\n")
}

func TestBuildRejectsUnknownArtifactKind(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "x", "artifacts": {"x": {"kind": "rpm", "path": "."}}}`)
	repo.Commit("a fifth kind")
	result := r.mustFail(schema.Job{Repository: repo.URL()}, schema.OutcomeFailed, builder.ReasonInvalidModule)
	for _, kind := range []string{"rpm", schema.KindImage, schema.KindBundle, schema.KindArchive, schema.KindUpstream} {
		if !strings.Contains(result.Error.Message, kind) {
			t.Errorf("message does not name %s: %s", kind, result.Error.Message)
		}
	}
}

func TestBuildRejectsUpstreamWithoutTagOrDigest(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	for name, reference := range map[string]string{"bare": "postgres", "port": "localhost:5000/postgres"} {
		repo.Write(name+"/module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"db": {"kind": "upstream", "reference": %q}}}`, name, reference))
	}
	repo.Commit("whatever latest means")
	for _, name := range []string{"bare", "port"} {
		result := r.mustFail(schema.Job{Repository: repo.URL(), Path: name}, schema.OutcomeFailed, builder.ReasonInvalidModule)
		if !strings.Contains(result.Error.Message, "with a tag or a digest") {
			t.Errorf("%s: message = %q, want it to ask for a tag or a digest", name, result.Error.Message)
		}
	}
}

// probeSource is a program that lists the directory in its argument and prints $WHO. It fails if it has a
// network.
const probeSource = `package main

import (
	"fmt"
	"net"
	"os"
)

func main() {
	interfaces, err := net.Interfaces()
	if err != nil {
		panic(err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagLoopback == 0 && i.Flags&net.FlagUp != 0 {
			fmt.Println("network", i.Name)
			os.Exit(3)
		}
	}
	if len(os.Args) > 1 {
		entries, _ := os.ReadDir(os.Args[1])
		for _, e := range entries {
			fmt.Println(e.Name())
		}
	}
	fmt.Println("arg", os.Getenv("WHO"))
}
`

func TestDockerfileImageBuildsAndRunsOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		r := newTestRig(t, "one", registrytest.Start(t)).withEngine(address).withBuildKit()
		repo := testenv.Git(t)
		repo.Write("m/module.json", `{"name": "m", "artifacts": {"admin": {"kind": "image", `+
			`"dockerfile": "admin/Dockerfile", "context": "admin", "args": {"WHO": "me"}}},
  "resources": [{"id": "admin", "type": "container", "artifact": "admin"}]}`)
		repo.Write("m/admin/Dockerfile", "FROM scratch AS first\nARG WHO\nENV WHO=$WHO\nCOPY . /data\nCOPY bin/prog /prog\n"+
			"RUN [\"/prog\"]\nFROM first\nENTRYPOINT [\"/prog\"]\n")
		repo.Write("m/admin/.dockerignore", "*.log\nignored\n!kept.log\n")
		for _, name := range []string{"a.log", "kept.log", "ignored/x", "plain"} {
			repo.Write("m/admin/"+name, name)
		}
		writeProgram(t, repo, "m/admin/bin/prog", compileProgram(t, probeSource))
		repo.Write("Dockerfile", "FROM scratch\n")
		repo.Write("out/module.json", `{"name": "out", "artifacts": {"admin": {"kind": "image", "dockerfile": "../Dockerfile"}}}`)
		repo.Commit("an image")

		// The Dockerfile runs a program that fails if it has network access, so success shows that RUN is
		// offline.
		result := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "m"})
		got := r.runImage("modules/m/admin@"+result.Manifest.Artifacts["admin"].Digest, "/prog", "/data")
		if want := ".dockerignore\nDockerfile\nbin\nkept.log\nplain\narg me"; got != want {
			t.Errorf("container output = %q, want %q", got, want)
		}
		r.mustFail(schema.Job{Repository: repo.URL(), Path: "out"}, schema.OutcomeFailed, builder.ReasonInvalidModule)

		repo.Write("m/admin/Dockerfile", "FROM scratch AS first\nCOPY . /data\nFROM scratch\nCOPY --from=first /data /data\nCOPY none /\n")
		repo.Commit("fails in its last step")
		r.mustFail(schema.Job{Repository: repo.URL(), Path: "m"}, schema.OutcomeFailed, builder.ReasonImage)
		if left := r.listEngineObjects(); len(left) > 0 {
			t.Errorf("left in the engine: %q", left)
		}
	})
}

// A multi-platform Dockerfile builds unmodified for the builder's own platform.
func TestLongDockerfilePlatformArguments(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t)).withBuildKit()
	pushTinyImage(t, r.client)
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "m", "artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	writeProgram(t, repo, "prog", compileProgram(t, probeSource))
	repo.Write("Dockerfile", `# syntax=docker/dockerfile:1
ARG VERSION=1.0
FROM --platform=$BUILDPLATFORM docker.io/library/tiny:${VERSION} AS build
ARG TARGETOS TARGETARCH
COPY prog /prog-$TARGETOS-$TARGETARCH
FROM --platform=${TARGETPLATFORM} scratch
ARG TARGETARCH
ARG BUILDARCH=of-its-own
ENV WHO=$TARGETARCH-$BUILDARCH
COPY --from=build /prog-linux-$TARGETARCH /prog
COPY --from=docker.io/library/tiny:1.0 /etc/tiny /etc/tiny
`)
	repo.Commit("several platforms")
	built := r.mustBuild(schema.Job{Repository: repo.URL()}).Manifest.Artifacts["i"]
	_, architecture, _ := strings.Cut(platform, "/")
	got, want := r.runImage("modules/m/i@"+built.Digest, "/prog", "/etc"), "arg "+architecture+"-of-its-own"
	if !strings.HasSuffix(got, want) || !strings.Contains(got, "tiny") {
		t.Errorf("container output = %q, want %q", got, want)
	}
}

func TestBundleRunsWithoutDockerfileOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		r := newTestRig(t, "one", registrytest.Start(t)).withEngine(address)
		pushTinyImage(t, r.client)
		repo := testenv.Git(t)
		repo.Write("module.json", `{"name": "m", "artifacts": {
    "base": {"kind": "upstream", "reference": "docker.io/library/tiny:1.0"},
    "bare": {"kind": "bundle", "path": "src", "package": "./cmd/hello"},
    "based": {"kind": "bundle", "path": "src", "package": "./cmd/hello", "base": "base", "entrypoint": ["/hello", "/etc"]}},
  "resources": [{"id": "bare", "type": "container", "artifact": "bare"}, {"id": "based", "type": "container", "artifact": "based"}]}`)
		repo.Write("src/go.mod", "module example.org/m\n\ngo 1.24\n")
		repo.Write("src/cmd/hello/main.go", probeSource)
		repo.Commit("a bundle")
		result := r.mustBuild(schema.Job{Repository: repo.URL()})
		bare, based := result.Manifest.Artifacts["bare"], result.Manifest.Artifacts["based"]
		if bare.Digest != based.Digest || bare.Image == based.Image {
			t.Errorf("bundles = %s, %s; images = %s, %s; want equal bundles and different images", bare.Digest, based.Digest, bare.Image, based.Image)
		}
		if got := r.runImage("modules/m/bare@"+bare.Image, "/hello"); got != "arg" {
			t.Errorf("output on the default base = %q, want arg", got)
		}
		if got := r.runImage("modules/m/based@"+based.Image, "/hello", "/etc"); !strings.Contains(got, "tiny\n") {
			t.Errorf("output on the named base = %q, want it to list tiny", got)
		}
	})
}

func TestArchiveMatchesCommittedFiles(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.Toolchains = nil // any use of a toolchain now fails the build
	repo := testenv.Git(t)
	files := map[string]string{
		"go.mod": "module broken\n\ngo 1.24\n", "main.go": "this does not compile", "crlf": "a\r\nb\r\n", "$Id$": "$Id$\n",
		"aux.txt": "reserved elsewhere", "deep/er/file": "x", ".gitattributes": "* text eol=crlf ident\n*.x export-ignore\n", "left.x": "not left out",
	}
	repo.Write("module.json", `{"name": "m", "artifacts": {"a": {"kind": "archive", "path": "a"}}}`)
	repo.Run("config", "core.autocrlf", "false")
	for name, text := range files {
		repo.Write("a/"+name, text)
	}
	writeProgram(t, repo, "a/run", "#!/bin/sh\n")
	if err := os.Symlink("deep/er/file", filepath.Join(repo.Dir, "a/link")); err != nil {
		t.Fatal(err)
	}
	repo.Commit("an archive")
	result := r.mustBuild(schema.Job{Repository: repo.URL()})
	built := result.Manifest.Artifacts["a"]
	body, size, err := r.client.Blob(t.Context(), "modules/m", built.Digest)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	dir := filepath.Join(t.TempDir(), "out")
	if err := archive.Unpack(body, dir, size, 0); err != nil {
		t.Fatal(err)
	}
	for name := range files {
		// Compare with the git blob, because .gitattributes would alter a checked-out file.
		want := repo.Run("rev-parse", "HEAD:a/"+name)
		if got := repo.Run("hash-object", "--no-filters", filepath.Join(dir, name)); got != want {
			t.Errorf("hash of %s = %s, want %s", name, got, want)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "run")); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("stat run = %v, %v; want mode 0755", info, err)
	}
	if target, err := os.Readlink(filepath.Join(dir, "link")); err != nil || target != "deep/er/file" {
		t.Errorf("link target = %q, %v; want deep/er/file", target, err)
	}
}

// upstreamTransport authenticates to an external registry and can simulate an outage.
type upstreamTransport struct {
	http.RoundTripper
	token   string
	offline atomic.Bool
}

func (b *upstreamTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if b.offline.Load() {
		return nil, errors.New("upstream registry is offline")
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+b.token)
	return b.RoundTripper.RoundTrip(req)
}

func TestMirroredImageSurvivesUpstreamOutage(t *testing.T) {
	t.Parallel()
	local, upstream := registrytest.Start(t), registrytest.Start(t)
	image, err := upstream.Client(t).PushImageLayout(t.Context(), "library/tiny", writeTinyOCILayout(t, upstream.Client(t)))
	if err != nil {
		t.Fatal(err)
	}
	transport := &upstreamTransport{RoundTripper: registryTransport(t, upstream), token: upstream.Token("*", registry.ActionPull)}
	config := local.Config()
	config.Outside, config.Attempts = transport, 2
	r := newTestRig(t, "one", local)
	r.Registry = registrytest.Client(t, config)
	repo := testenv.Git(t)
	repo.Write("module.json", fmt.Sprintf(`{"name": "m", "artifacts": {"tiny": {"kind": "upstream", "reference": "%s/library/tiny:%s"}},
  "resources": [{"id": "tiny", "type": "container", "artifact": "tiny"}]}`, upstream.Address, registry.ContentTag(image.Digest)))
	repo.Commit("borrows an image")
	built := r.mustBuild(schema.Job{Repository: repo.URL()}).Manifest.Artifacts["tiny"]
	if built.Digest != image.Digest || built.Upstream == nil || built.Upstream.Digest != image.Digest {
		t.Fatalf("artifact = %+v, want digest %s", built, image.Digest)
	}
	transport.offline.Store(true)
	if _, err := r.Registry.SaveImage(t.Context(), "registry.mesh/modules/m/tiny@"+built.Digest, platform, "x", t.TempDir(), io.Discard); err != nil {
		t.Errorf("pull during the upstream outage: %v", err)
	}
	r.mustFail(schema.Job{Repository: repo.URL()}, schema.OutcomeFailed, builder.ReasonUpstream)
}
