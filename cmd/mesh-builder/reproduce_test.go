package main

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// golden holds the expected artifact digests, which must not vary between machines or releases. Compiled
// artifacts are keyed by the toolchain version in the manifest.
var golden = map[string]string{
	"site":          "sha256:03484a05666fa6c527f20febe16aab2291600cbebe8509c8468097cf04f31f96",
	"tiny":          "sha256:5d678f265dc9dce69c4900aaeef0a11dd58aabf5a6d3a3775bd8c50e5791706f",
	"image":         "sha256:272b51e8eb1ed1919a02c774d4789d6dca9a8fb2ec089d80aa8973b074d66b02", // changes only with recipe.ImageFormat or buildkit's compressorVersion
	"prog go1.27.5": "sha256:bf04209ce63b4e703e5338ac2429d9f07866824ba7b6a5ccb1a0cb39ddf579f7",
}

// Two builders that share nothing build one commit: each has its own name, daemon, registry,
// umask, time zone and locale, and the second builds later than the first.
func TestSoakIndependentBuildersProduceEqualDigests(t *testing.T) {
	first, second := newBuilderFixture(t), newBuilderFixture(t)
	writeModuleWithAllArtifactKinds(first)
	first.repo.Run("add", "--all")
	tree := first.repo.Run("write-tree")
	first.repo.Import(func(stream *bufio.Writer) { // the image's digest depends on the commit's time
		fmt.Fprintf(stream, "commit refs/heads/main\ncommitter a <a@example.org> 315619200 +0000\ndata 0\nM 040000 %s \"\"\n", tree)
	})
	commit := first.repo.Run("rev-parse", "HEAD")
	daemons := []string{testenv.BuildKit(t), testenv.StartBuildKit(t, testenv.BuildKitOptions{}).Address}

	var results []schema.Result
	for i, tt := range []struct {
		lab        *builderFixture
		name, mask string
		cache      string // Go build cache
		env        []string
	}{
		{first, "alpha", "022", machineGoCache(t), []string{"TZ=UTC", "LANG=C"}},
		{second, "omega", "077", testenv.Scale(persistentGoCacheDir(t), t.TempDir()), []string{"TZ=Pacific/Kiritimati", "LANG=tr_TR.UTF-8",
			"LC_ALL=tr_TR.UTF-8", "USER=somebody", "GOMAXPROCS=1", "GOFLAGS=-trimpath=false"}},
	} {
		importTinyImage(t, tt.lab.registry.Client(t))
		broker := writeCredential(t, schema.Credential{URL: first.BuilderURL(tt.name), Fingerprint: first.Fingerprint})
		p := startBuilder(t, "run", tt.mask, tt.env, "--broker-credential", broker, "--store-credential", tt.lab.store,
			"--work", newWorkDirWithGoCache(t, tt.cache), "--name", tt.name, "--buildkit", daemons[i])
		first.Order(schema.Job{ID: "by-" + tt.name, Repository: first.repo.URL(), Path: "modules/all"})
		var result schema.Result
		select { // both fixtures consume the same queue, so either may receive the build result
		case result = <-first.Results:
		case result = <-second.Results:
		case <-timeout():
			t.Fatalf("no result\n%s", p.log)
		}
		if result.Outcome != schema.OutcomeBuilt || result.Builder != tt.name || result.Commit != commit {
			t.Fatalf("%s: outcome = %s %+v, want a successful build of the commit by this builder\n%s", tt.name, result.Outcome, result.Error, result.Log)
		}
		p.stop()
		results = append(results, result)
	}
	a, b := results[0], results[1]
	if len(a.Manifest.Artifacts) != 4 {
		t.Fatalf("got %d artifacts, want 4", len(a.Manifest.Artifacts))
	}
	for name, built := range a.Manifest.Artifacts {
		other := b.Manifest.Artifacts[name]
		want, ok := golden[name]
		if !ok {
			if want, ok = golden[name+" "+built.Toolchain]; !ok {
				t.Logf("%s of %s %s is %s, for which there is no golden digest", name, built.Language, built.Toolchain, built.Digest)
			}
		}
		if ok && built.Digest != want && runtime.GOARCH == "amd64" {
			t.Errorf("%s: digest = %s, want %s", name, built.Digest, want)
		}
		if built.Digest != other.Digest || built.Image != other.Image || built.Size != other.Size {
			t.Errorf("%s differs between builders: %+v and %+v", name, built, other)
		}
	}
	if a.Digest != b.Digest {
		t.Errorf("manifest digests differ: %s and %s", a.Digest, b.Digest)
	}
	if !maps.Equal(listBlobs(t, first), listBlobs(t, second)) {
		t.Error("the two registries hold different blobs")
	}
}

func machineGoCache(t *testing.T) string {
	t.Helper()
	dir, err := exec.Command("go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(bytes.TrimSpace(dir))
}

// persistentGoCacheDir returns a cache directory that persists between runs, to avoid recompiling the standard library.
func persistentGoCacheDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(os.TempDir(), fmt.Sprint("mesh-builder-test-go-", os.Getuid()), "build")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// newWorkDirWithGoCache creates a builder's working directory and links the Go build cache into it.
func newWorkDirWithGoCache(t *testing.T, cache string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "cache", "go"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(cache, filepath.Join(dir, "cache", "go", "build")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// listBlobs lists the blobs of a registry.
func listBlobs(t *testing.T, l *builderFixture) map[string]bool {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(l.registry.Dir, "docker/registry/v2/blobs/sha256/*/*"))
	if err != nil || len(found) == 0 {
		t.Fatalf("found %d blobs, %v, want at least one", len(found), err)
	}
	blobs := map[string]bool{}
	for _, f := range found {
		blobs[filepath.Base(f)] = true
	}
	return blobs
}

func writeModuleWithAllArtifactKinds(l *builderFixture) {
	l.repo.Write("modules/all/module.json", `{
  "name": "all",
  "artifacts": {
    "site":  {"kind": "archive",  "path": "site"},
    "prog":  {"kind": "bundle",   "path": "prog"},
    "tiny":  {"kind": "upstream", "reference": "docker.io/library/tiny:1.0"},
    "image": {"kind": "image",    "dockerfile": "image/Dockerfile"}
  },
  "resources": [
    {"id": "site",  "type": "archive",   "artifact": "site", "path": "/srv/site"},
    {"id": "prog",  "type": "container", "artifact": "prog"},
    {"id": "tiny",  "type": "container", "artifact": "tiny"},
    {"id": "image", "type": "container", "artifact": "image"}
  ]
}`)
	l.repo.Write("modules/all/site/index.html", "<p>hello</p>\n")
	l.repo.Write("modules/all/site/css/a.css", "p {}\n")
	l.repo.Write("modules/all/prog/go.mod", "module example.org/prog\n\ngo 1.24\n\ntoolchain go1.24.1\n")
	l.repo.Write("modules/all/prog/main.go", "package main\n\nfunc main() { println(\"hello\") }\n")
	l.repo.Write("modules/all/image/Dockerfile", "FROM docker.io/library/tiny:1.0\nCOPY . /data/\nENV A=b\nCMD [\"/data/run\"]\n")
	l.repo.Write("modules/all/image/run", "#!/bin/sh\n")
	l.repo.Write("modules/all/image/sub/file", "text\n")
}

// importTinyImage imports a small image as docker.io/library/tiny:1.0.
func importTinyImage(t *testing.T, client *registry.Client) {
	t.Helper()
	dir := t.TempDir()
	var tar bytes.Buffer
	if err := archive.Pack(&tar, []archive.Entry{{Name: "etc", Kind: archive.Directory}}); err != nil {
		t.Fatal(err)
	}
	layer, layout := filepath.Join(dir, "layer.tar"), filepath.Join(dir, "layout")
	if err := os.WriteFile(layer, tar.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := client.BundleImage(t.Context(), layout, registry.BundleImage{
		Layer: layer, Digest: schema.Digest(tar.Bytes()), Size: int64(tar.Len()), Platform: "linux/amd64", Entrypoint: []string{"/none"},
	})
	if err == nil {
		_, err = client.PushLayout(t.Context(), layout, "docker.io/library/tiny:1.0")
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestManualBuildOfLocalDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"m/module.json":     `{"name": "m", "artifacts": {"site": {"kind": "archive", "path": "site"}}}`,
		"m/site/index.html": "<p>hello</p>\n",
	} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"init", "-q"}, {"add", "."}, {"-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-qm", "m"}} {
		cmd := exec.Command("git", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v: %s", args, err, out)
		}
	}
	for path, want := range map[string]int{"m": exitOK, "none": exitFailed} {
		var out, log bytes.Buffer
		code := run(t.Context(), []string{"build", dir, path, "--toolchain", "container"}, &out, &log, nil)
		if code != want {
			t.Errorf("%s: exit code = %d, want %d\n%s%s", path, code, want, &out, &log)
		}
		if text := map[int]string{exitOK: "built m from commit", exitFailed: "ModuleFileNotFound"}[want]; !bytes.Contains(out.Bytes(), []byte(text)) {
			t.Errorf("%s: output = %q, want %q", path, &out, text)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	t.Parallel()
	store := writeCredential(t, schema.Credential{URL: "https://127.0.0.1:1", Fingerprint: "sha256:00"})
	for _, args := range [][]string{
		{"--colour"}, {}, {"build"}, {"build", "a", "b", "c"},
		{"build", ".", "--toolchain", "none", "--store-credential", store},
	} {
		var out, log bytes.Buffer
		if code := run(t.Context(), args, &out, &log, nil); code != exitUsage || log.Len() == 0 {
			t.Errorf("%q: exit code = %d, stderr = %q, want a usage error", args, code, &log)
		}
	}
}
