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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const (
	sdkImage       = "registry.mesh/modules/sdk/image"
	toolchainImage = "registry.mesh/modules/toolchain/image"
)

// writeImage writes a module that is one image, on a base.
func writeImage(repo *testenv.Repo, module, from string) {
	repo.Write(module+"/module.json", `{"name": "`+module+`", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	repo.Write(module+"/Dockerfile", "FROM "+from+"\nCOPY "+module+" /opt/"+module+"\n")
	repo.Write(module+"/"+module, "of "+module)
}

// again asks for a build as the mesh does that holds a result.
func again(repo *testenv.Repo, held schema.Result) schema.Job {
	return schema.Job{Repository: repo.URL(), Path: held.Path, Current: &schema.CurrentManifest{
		Digest: held.Digest, Tree: held.Tree, Recipe: held.Manifest.Recipe,
	}}
}

func TestS1_162_AToolchainIsBuiltOnceWhatItIsMadeFromIsPublished(t *testing.T) {
	t.Parallel()
	r := newRig(t, "one", registrytest.Start(t)).withBuildKit()
	carryTiny(t, r.client)
	repo := testenv.Git(t)
	writeImage(repo, "sdk", "docker.io/library/tiny:1.0")
	writeImage(repo, "toolchain", sdkImage)
	repo.Commit("a toolchain made from an SDK")
	early := r.failed(schema.Job{Repository: repo.URL(), Path: "toolchain"}, schema.OutcomeFailed, builder.ReasonUnpublished)
	if !strings.Contains(early.Error.Message, sdkImage+" is not published yet") || !strings.Contains(early.Error.Remedy, "mesh build sdk") {
		t.Errorf("%+v", early.Error)
	}

	sdk := r.built(schema.Job{Repository: repo.URL(), Path: "sdk"})
	toolchain := r.built(schema.Job{Repository: repo.URL(), Path: "toolchain"})
	if got := toolchain.Manifest.Artifacts["image"].Bases; len(got) != 1 || got[sdkImage] != sdk.Manifest.Artifacts["image"].Digest {
		t.Errorf("made on %v, the SDK is %s", got, sdk.Manifest.Artifacts["image"].Digest)
	}
	if result := r.build(again(repo, toolchain)); result.Outcome != schema.OutcomeUnchanged {
		t.Errorf("of the same SDK again: %s, %+v", result.Outcome, result.Error)
	}

	repo.Write("sdk/sdk", "of a newer sdk")
	repo.Commit("a newer SDK")
	newer := r.built(schema.Job{Repository: repo.URL(), Path: "sdk"})
	toolchain = r.built(again(repo, toolchain))
	if got := toolchain.Manifest.Artifacts["image"].Bases[sdkImage]; got != newer.Manifest.Artifacts["image"].Digest {
		t.Errorf("made on %s, the newer SDK is %s", got, newer.Manifest.Artifacts["image"].Digest)
	}

	// What the mesh holds is the newest, whatever was published since.
	repo.Write("sdk/sdk", "of sdk")
	repo.Commit("the SDK as it was")
	if result := r.build(again(repo, sdk)); result.Outcome != schema.OutcomeUnchanged {
		t.Errorf("the SDK as it was: %s, %+v", result.Outcome, result.Error)
	}
	if now, err := r.client.ResolveUpstream(t.Context(), sdkImage); err != nil || now != sdk.Manifest.Artifacts["image"].Digest {
		t.Errorf("the mesh holds %s, the newest is %s: %v", sdk.Manifest.Artifacts["image"].Digest, now, err)
	}
}

func TestS1_161_WhatAToolchainIsMadeFromIsNeverBuiltInIt(t *testing.T) {
	t.Parallel()
	r := newRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t)).withBuildKit()
	sample := samples(t)[compile.Node]
	public := r.carry(sample)
	r.Toolchains = r.containers(map[string]string{compile.Node: toolchainImage})
	repo := testenv.Git(t)
	writeImage(repo, "sdk", public)
	writeImage(repo, "toolchain", sdkImage)
	for file, text := range sample.files {
		repo.Write("program/"+file, text)
	}
	repo.Write("program/module.json", `{"name": "program", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a toolchain, and what is compiled in it")
	if early := r.failed(schema.Job{Repository: repo.URL(), Path: "program"}, schema.OutcomeFailed, builder.ReasonUnpublished); !strings.Contains(early.Error.Remedy, "mesh build toolchain") {
		t.Errorf("%+v", early.Error)
	}

	// The builder makes the SDK on a public image, and its manifest says which.
	digest, err := r.client.ResolveUpstream(t.Context(), public)
	if err != nil {
		t.Fatal(err)
	}
	sdk := r.built(schema.Job{Repository: repo.URL(), Path: "sdk"})
	published, err := r.client.Manifest(t.Context(), "sdk", sdk.Digest)
	if want := map[string]string{public: digest}; err != nil || !maps.Equal(published.Artifacts["image"].Bases, want) {
		t.Errorf("the SDK is made on %v, want %v: %v", published.Artifacts["image"].Bases, want, err)
	}
	toolchain := r.built(schema.Job{Repository: repo.URL(), Path: "toolchain"}).Manifest.Artifacts["image"].Digest
	if program := r.built(schema.Job{Repository: repo.URL(), Path: "program"}); !strings.Contains(program.Log, "compiled in "+toolchainImage+", "+toolchain) {
		t.Errorf("the log does not say what it was compiled in:\n%s", program.Log)
	}

	// A bundle of the SDK would be compiled in what is made from it, and so would the toolchain's own.
	for _, module := range []string{"sdk", "toolchain"} {
		repo.Write(module+"/package.json", sample.files["package.json"])
		repo.Write(module+"/module.json", `{"name": "`+module+`", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
	}
	repo.Commit("in their own output")
	for module, way := range map[string]string{"sdk": "sdk from toolchain from sdk", "toolchain": "toolchain from toolchain"} {
		result := r.failed(schema.Job{Repository: repo.URL(), Path: module}, schema.OutcomeRefused, builder.ReasonOwnOutput)
		if !strings.Contains(result.Error.Message, way) || !strings.Contains(result.Error.Remedy, "public image") {
			t.Errorf("%s: %+v", module, result.Error)
		}
	}
	writeImage(repo, "sdk", toolchainImage)
	repo.Commit("on its own output")
	r.failed(schema.Job{Repository: repo.URL(), Path: "sdk"}, schema.OutcomeRefused, builder.ReasonOwnOutput)
}

// publishGo publishes a tag of a repository as a version of a Go module, the way docs/modules.md has it.
func publishGo(t *testing.T, repo *testenv.Repo, proxy, module, version string) {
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

func TestS1_163_AnSDKComesFromThePackageRegistryAndIsNoArtifactOfOurs(t *testing.T) {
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

	// A package client, which knows this registry and no other.
	repo := testenv.Git(t)
	repo.Write("go.mod", "module example.org/program\n\ngo 1.24\n\nrequire "+module+" "+version+"\n")
	repo.Write("main.go", "package main\n\nimport \""+module+"\"\n\nfunc main() { println(sdk.Greeting()) }\n")
	client := func(args ...string) (string, error) {
		cmd := exec.Command("go", args...)
		cmd.Dir = repo.Dir
		cmd.Env = append(os.Environ(), "GOPROXY="+proxy, "GOSUMDB=off", "GOFLAGS=-modcacherw", "GOWORK=off", "GOTOOLCHAIN=local", "GOMODCACHE="+filepath.Join(served, "client"))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := client("mod", "download", module); err == nil || !strings.Contains(out, "404") {
		t.Errorf("before it is published: %v: %s", err, out)
	}
	publishGo(t, sdk, filepath.Join(served, gitserve.GoProxy), module, version)
	if out, err := client("mod", "tidy"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := client("list", "-m", module); err != nil || strings.TrimSpace(out) != module+" "+version {
		t.Errorf("%v: %s", err, out)
	}

	repo.Write("module.json", `{"name": "program", "artifacts": {"program": {"kind": "bundle", "path": "."}}}`)
	repo.Commit("a program that is built against it")
	r := newRig(t, "one", registrytest.Start(t))
	host := r.Toolchains[compile.Go].(toolchain.Host)
	host.Proxy, host.Caches = proxy, map[string]string{"build": host.Caches["build"], "mod": t.TempDir()}
	r.Toolchains[compile.Go] = host
	result := r.built(schema.Job{Repository: repo.URL()})
	if list := string(r.sbom(result, "program")); !strings.Contains(list, module) {
		t.Errorf("the program was made of %s", list)
	}
	if made := slices.Collect(maps.Keys(result.Manifest.Artifacts)); !slices.Equal(made, []string{"program"}) {
		t.Errorf("artifacts %q", made)
	}
	document, err := schema.Canonical(result.Manifest)
	if err != nil || strings.Contains(string(document), module) {
		t.Errorf("the manifest lists the SDK: %s, %v", document, err)
	}
	if _, err := r.client.Newest(t.Context(), "sdk"); !registry.NotFound(err) {
		t.Errorf("the artifact store has it: %v", err)
	}
}
