package builder_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongProjectChoosesItsToolchain(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t))
	image := r.importFakeNodeJSImage()
	r.Toolchains = r.containerToolchains(map[string]string{compile.Node: "docker.io/library/node:20"}) // must not be needed
	repo := testenv.Git(t)
	for file, text := range shellProject.withFiles(projectFiles{".nvmrc": "22\n", "build.sh": "echo api=$VITE_API; echo >index.js\n"}) {
		repo.Write(file, text)
	}
	repo.Write("module.json", `{"name": "m", "resources": [{"id": "run", "type": "container", "artifact": "prog"}],
		"artifacts": {"prog": {"kind": "bundle", "path": ".", "default-version": "24", "args": {"VITE_API": "/v2"}}}}`)
	repo.Commit("a bundle")
	first := r.mustBuild(schema.Job{Repository: repo.URL()})
	for _, want := range []string{"compiled in " + image, "default base: " + image, "api=/v2"} {
		assertContains(t, "log", first.Log, want)
	}
	if got := recipe.ForRebuild(first.Manifest, map[string]string{compile.Node: "node v20.1.0"}); got != first.Manifest.Recipe {
		t.Errorf("recipe beside a module on another version = %s, want %s", got, first.Manifest.Recipe)
	}
	if again := r.build(newRebuildJob(repo, first)); again.Outcome != schema.OutcomeUnchanged {
		t.Errorf("outcome of a rebuild = %s (%+v), want unchanged", again.Outcome, again.Error)
	}
}

func TestBuildNamesTheGoVersionThatItLacks(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	repo.Write("go.mod", "module a\n\ngo 1.999.0\n")
	repo.Write("main.go", "package main\n")
	repo.Write("module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a newer Go")
	failed := r.mustFail(schema.Job{Repository: repo.URL()}, schema.OutcomeFailed, builder.ReasonNoToolchain)
	assertContains(t, "message", failed.Error.Message, "go 1.999")
}

// node20 is a toolchain that only reports its version.
type node20 struct{ toolchain.Toolchain }

func (node20) Version(context.Context) (string, error) { return "node v20.19.0 npm 10.8.0", nil }

func TestBundleWithoutDefaultVersionRefusesAnotherDeclaredVersion(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.Toolchains = map[string]toolchain.Toolchain{compile.Node: node20{}}
	repo := testenv.Git(t)
	repo.Write("package.json", "{}")
	repo.Write(".nvmrc", "22\n")
	repo.Write("module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a newer Node")
	failed := r.mustFail(schema.Job{Repository: repo.URL()}, schema.OutcomeFailed, builder.ReasonNoToolchain)
	assertContains(t, "remedy", failed.Error.Remedy, `"default-version": "22"`)
}

func TestLongBundleGetsPrivateVariablesAndMustNotContainThem(t *testing.T) {
	t.Parallel()
	r := newImageRig(t).withEngine(testenv.Engine(t)).withNetworkedBuildKit(testenv.BuildKit(t))
	r.Toolchains = r.containerToolchains(map[string]string{compile.Node: r.importFakeNodeJSImage()})
	repo := testenv.Git(t)
	job := func(script string) schema.Job {
		for file, text := range shellProject.withFiles(projectFiles{"build.sh": script}) {
			repo.Write(file, text)
		}
		repo.Write("module.json", `{"name": "m", "build-variables": ["TOKEN"], "artifacts": {"prog": {"kind": "bundle", "path": ".", "default-version": "22"}}}`)
		repo.Commit("a script")
		return r.withSealedAccess(schema.Job{Repository: repo.URL()}, schema.BuildAccess{Variables: map[string]schema.BuildVariable{
			"VITE_API": {ID: "1", Value: "/v2"}, "TOKEN": {ID: "2", Value: "canary-private-token"}, "OTHER": {ID: "3", Value: "unlisted"},
		}})
	}
	assertContains(t, "log", r.mustBuild(job("echo got $VITE_API $OTHER $TOKEN; echo >index.js")).Log, "got /v2 [redacted]")
	failed := r.mustFail(job("echo $TOKEN >index.js"), schema.OutcomeFailed, builder.ReasonCompile)
	assertContains(t, "message", failed.Error.Message, "index.js contains the value of the private variable TOKEN")
}

func TestLongBuildFollowsTheProcfile(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	_, job := commitImageModule(t, "", fromBusybox, "Procfile", "web: httpd -f\nrelease: true\nworker: sleep 9\n", "module.json", `{"name": "m",
		"procfile": {"file": "Procfile"}, "artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile"}},
		"resources": [{"id": "server", "type": "container", "artifact": "i"}]}`)
	var got string
	for _, resource := range r.mustBuild(job).Manifest.Resources {
		got += fmt.Sprintln(resource.Type, resource.ID, resource.Entrypoint)
	}
	if want := "container server [httpd -f]\njob release [true]\ncontainer worker [sleep 9]\n"; got != want {
		t.Errorf("resources = %q, want %q", got, want)
	}
}

// emptyUpstream answers for every external registry, and has no image.
type emptyUpstream struct{}

func (emptyUpstream) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusNotFound, Request: r, Body: http.NoBody}, nil
}

func TestLongMissingToolchainImageIsNamed(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t))
	config := r.registry.Config()
	config.Outside, config.Attempts = emptyUpstream{}, 1
	r.client = registrytest.Client(t, config)
	r.Registry = r.client
	r.Toolchains = r.containerToolchains(map[string]string{compile.Node: "docker.io/library/node:20", compile.Go: "docker.io/library/golang:1.26"})
	for _, test := range []struct {
		defaultVersion, image string
		files                 projectFiles
	}{
		{"22", "node:24", shellProject.withFiles(projectFiles{".nvmrc": "24\n"})},
		{"1.26", "golang:1.27", projectFiles{"go.mod": "module a\n\ngo 1.27.0\n", "main.go": "package main\n\nfunc main() {}\n"}},
	} {
		repo := testenv.Git(t)
		for file, text := range test.files {
			repo.Write(file, text)
		}
		repo.Write("module.json", `{"name": "m", "resources": [{"id": "run", "type": "container", "artifact": "prog"}],
			"artifacts": {"prog": {"kind": "bundle", "path": ".", "default-version": "`+test.defaultVersion+`"}}}`)
		repo.Commit("a bundle")
		failed := r.mustFail(schema.Job{Repository: repo.URL()}, schema.OutcomeFailed, builder.ReasonNoToolchain)
		assertContains(t, "remedy", failed.Error.Remedy, "mesh registry import FILE docker.io/library/"+test.image)
	}
}
