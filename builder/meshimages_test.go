package builder_test

import (
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const (
	sdkImage       = "registry.mesh/modules/sdk/image"
	toolchainImage = "registry.mesh/modules/toolchain/image"
)

// writeImageModule writes a module with one image artifact, whose Dockerfile uses the given base image.
func writeImageModule(repo *testenv.Repo, module, from string) {
	repo.Write(module+"/module.json", `{"name": "`+module+`", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	repo.Write(module+"/Dockerfile", "FROM "+from+"\nCOPY "+module+" /opt/"+module+"\n")
	repo.Write(module+"/"+module, "of "+module)
}

// newRebuildJob returns a job that builds a module again, naming an earlier result as its current manifest.
func newRebuildJob(repo *testenv.Repo, previous schema.Result) schema.Job {
	return schema.Job{Repository: repo.URL(), Path: previous.Path, Current: &schema.CurrentManifest{
		Digest: previous.Digest, Tree: previous.Tree, Recipe: previous.Manifest.Recipe,
	}}
}

func TestImageFollowsMeshBuiltBase(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withBuildKit()
	pushTinyImage(t, r.client)
	repo := testenv.Git(t)
	writeImageModule(repo, "sdk", "docker.io/library/tiny:1.0")
	writeImageModule(repo, "toolchain", sdkImage)
	repo.Commit("a toolchain made from an SDK")
	early := r.mustFail(schema.Job{Repository: repo.URL(), Path: "toolchain"}, schema.OutcomeFailed, builder.ReasonUnpublished)
	if !strings.Contains(early.Error.Message, sdkImage+" is not published yet") || !strings.Contains(early.Error.Remedy, "mesh build sdk") {
		t.Errorf("error = %+v, want an unpublished base and the command to build it", early.Error)
	}

	sdk := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "sdk"})
	toolchain := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "toolchain"})
	if got := toolchain.Manifest.Artifacts["image"].Bases; len(got) != 1 || got[sdkImage] != sdk.Manifest.Artifacts["image"].Digest {
		t.Errorf("bases = %v, want only the SDK at %s", got, sdk.Manifest.Artifacts["image"].Digest)
	}
	if result := r.build(newRebuildJob(repo, toolchain)); result.Outcome != schema.OutcomeUnchanged {
		t.Errorf("rebuild with the same SDK: outcome = %s (%+v), want unchanged", result.Outcome, result.Error)
	}

	repo.Write("sdk/sdk", "of a pull request")
	repo.Commit("an unmerged SDK")
	r.mustBuild(schema.Job{Repository: repo.URL(), Path: "sdk", Candidate: true})
	if result := r.build(newRebuildJob(repo, toolchain)); result.Outcome != schema.OutcomeUnchanged {
		t.Errorf("rebuild after a candidate of the SDK: outcome = %s (%+v), want unchanged", result.Outcome, result.Error)
	}

	repo.Write("sdk/sdk", "of a newer sdk")
	repo.Commit("a newer SDK")
	newer := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "sdk"})
	toolchain = r.mustBuild(newRebuildJob(repo, toolchain))
	if got := toolchain.Manifest.Artifacts["image"].Bases[sdkImage]; got != newer.Manifest.Artifacts["image"].Digest {
		t.Errorf("base = %s, want the newer SDK %s", got, newer.Manifest.Artifacts["image"].Digest)
	}

	// Revert the SDK's source and rebuild. The job passes the first build's manifest as the current one, so
	// the outcome is "unchanged". The "newest" tag must still move back to the first build's image.
	repo.Write("sdk/sdk", "of sdk")
	repo.Commit("the SDK as it was")
	if result := r.build(newRebuildJob(repo, sdk)); result.Outcome != schema.OutcomeUnchanged {
		t.Errorf("reverted SDK: outcome = %s (%+v), want unchanged", result.Outcome, result.Error)
	}
	if now, err := r.client.ResolveUpstream(t.Context(), sdkImage); err != nil || now != sdk.Manifest.Artifacts["image"].Digest {
		t.Errorf("current SDK image is %s, but the reference resolves to %s: %v", sdk.Manifest.Artifacts["image"].Digest, now, err)
	}
}

func TestLongBuildRefusesImageCycles(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t)).withBuildKit()
	public := r.importFakeNodeJSImage()
	r.Toolchains = r.containerToolchains(map[string]string{compile.Node: toolchainImage})
	repo := testenv.Git(t)
	writeImageModule(repo, "sdk", public)
	writeImageModule(repo, "toolchain", sdkImage)
	for file, text := range shellProject {
		repo.Write("program/"+file, text)
	}
	repo.Write("program/module.json", `{"name": "program", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a toolchain, and what is compiled in it")
	early := r.mustFail(schema.Job{Repository: repo.URL(), Path: "program"}, schema.OutcomeFailed, builder.ReasonUnpublished)
	if !strings.Contains(early.Error.Remedy, "mesh build toolchain") {
		t.Errorf("error = %+v, want the command to build the toolchain", early.Error)
	}

	// The manifest of the module "sdk" must record the digest of its public base image.
	digest, err := r.client.ResolveUpstream(t.Context(), public)
	if err != nil {
		t.Fatal(err)
	}
	sdk := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "sdk"})
	published, err := r.client.Manifest(t.Context(), "sdk", sdk.Digest)
	if want := map[string]string{public: digest}; err != nil || !maps.Equal(published.Artifacts["image"].Bases, want) {
		t.Errorf("SDK bases = %v, want %v: %v", published.Artifacts["image"].Bases, want, err)
	}
	toolchain := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "toolchain"}).Manifest.Artifacts["image"].Digest
	if program := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "program"}); !strings.Contains(program.Log, "compiled in "+toolchainImage+", "+toolchain) {
		t.Errorf("the log does not name the toolchain image:\n%s", program.Log)
	}

	// The toolchain image is built from the modules "sdk" and "toolchain". Using that image to compile either
	// module would create a dependency cycle.
	for _, module := range []string{"sdk", "toolchain"} {
		repo.Write(module+"/package.json", shellProject["package.json"])
		repo.Write(module+"/module.json", `{"name": "`+module+`", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	}
	repo.Commit("in their own output")
	for module, cycle := range map[string]string{"sdk": "sdk from toolchain from sdk", "toolchain": "toolchain from toolchain"} {
		result := r.mustFail(schema.Job{Repository: repo.URL(), Path: module}, schema.OutcomeRefused, builder.ReasonOwnOutput)
		if !strings.Contains(result.Error.Message, cycle) || !strings.Contains(result.Error.Remedy, "public image") {
			t.Errorf("%s: error = %+v, want the cycle and advice to use a public image", module, result.Error)
		}
	}
	writeImageModule(repo, "sdk", toolchainImage)
	repo.Commit("on its own output")
	r.mustFail(schema.Job{Repository: repo.URL(), Path: "sdk"}, schema.OutcomeRefused, builder.ReasonOwnOutput)
}

// publishGoModule publishes a git tag as a module version in a GOPROXY directory.
func publishGoModule(t *testing.T, repo *testenv.Repo, proxy, module, version string) {
	t.Helper()
	at := filepath.Join(proxy, module, "@v", version)
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		t.Fatal(err)
	}
	repo.Run("archive", "--format=zip", "--prefix="+module+"@"+version+"/", "--output="+at+".zip", version)
	for file, text := range map[string]string{at + ".mod": repo.Run("show", version+":go.mod") + "\n", at + ".info": `{"Version":"` + version + `"}`} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestGoDependencyFromProxyIsNotAnArtifact(t *testing.T) {
	t.Parallel()
	const module, version = "example.org/sdk", "v1.0.0"
	served := t.TempDir()
	server := httptest.NewServer(&gitserve.Handler{Root: served})
	t.Cleanup(server.Close)
	proxy := server.URL + "/" + gitserve.GoProxy
	sdk := testenv.Git(t)
	sdk.Write("go.mod", "module "+module+"\n\ngo 1.24\n")
	sdk.Write("sdk.go", "package sdk\n\nfunc Greeting() string { return \"hello from the SDK\" }\n")
	sdk.Commit("an SDK")
	sdk.Run("tag", version)

	// Create a program that depends on the SDK module.
	repo := testenv.Git(t)
	repo.Write("go.mod", "module example.org/program\n\ngo 1.24\n\nrequire "+module+" "+version+"\n")
	repo.Write("main.go", "package main\n\nimport \""+module+"\"\n\nfunc main() { println(sdk.Greeting()) }\n")
	client := func(args ...string) (string, error) {
		cmd := exec.Command("go", args...)
		cmd.Dir = repo.Dir
		cmd.Env = append(os.Environ(), "GOPROXY="+proxy, "GOSUMDB=off", "GOFLAGS=-modcacherw", "GOWORK=off",
			"GOTOOLCHAIN=local", "GOMODCACHE="+filepath.Join(served, "client"))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := client("mod", "download", module); err == nil || !strings.Contains(out, "404") {
		t.Errorf("download before publishing: %v: %s; want 404", err, out)
	}
	publishGoModule(t, sdk, filepath.Join(served, gitserve.GoProxy), module, version)
	if out, err := client("mod", "tidy"); err != nil {
		t.Fatalf("go mod tidy: %v: %s", err, out)
	}
	if out, err := client("list", "-m", module); err != nil || strings.TrimSpace(out) != module+" "+version {
		t.Errorf("go list -m: %v: %s; want the published version", err, out)
	}

	repo.Write("module.json", `{"name": "program", "artifacts": {"program": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a program that is built against it")
	r := newTestRig(t, "one", registrytest.Start(t))
	host := r.Toolchains[compile.Go].(toolchain.Host)
	host.Proxy, host.Caches = proxy, map[string]string{"build": host.Caches["build"], "mod": t.TempDir()}
	r.Toolchains[compile.Go] = host
	result := r.mustBuild(schema.Job{Repository: repo.URL()})
	if list := string(r.fetchSBOM(result, "program")); !strings.Contains(list, module) {
		t.Errorf("the SBOM does not list the SDK: %s", list)
	}
	if names := slices.Collect(maps.Keys(result.Manifest.Artifacts)); !slices.Equal(names, []string{"program"}) {
		t.Errorf("artifacts = %q, want only program", names)
	}
	document, err := schema.Canonical(result.Manifest)
	if err != nil || strings.Contains(string(document), module) {
		t.Errorf("the manifest lists the SDK: %s, %v", document, err)
	}
	if _, err := r.client.Newest(t.Context(), "sdk"); !registry.NotFound(err) {
		t.Errorf("Newest(sdk) = %v, want not found", err)
	}
}
