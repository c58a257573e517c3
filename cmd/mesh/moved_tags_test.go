package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	ociregistry "github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// tagsFixture is a mesh with a real catalogue and builder, and an external registry on loopback.
type tagsFixture struct {
	*pipelineFixture
	outside  *httptest.Server
	host     string // of the external registry
	busybox  v1.Image
	failWith atomic.Int32 // the status that the external registry returns, unless it is 0
}

func newTagsFixture(t *testing.T, pollEvery time.Duration) *tagsFixture {
	store := registrytest.Start(t)
	m := newMesh(t, func(c *reconcile.Config) { c.RegistryKey, c.UpstreamInterval = store.Key, pollEvery })
	m.Uses(reconcile.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	return newTagsFixtureOn(t, newPipelineOn(m, store))
}

func newTagsFixtureOn(t *testing.T, p *pipelineFixture) *tagsFixture {
	f, images := &tagsFixture{pipelineFixture: p}, ociregistry.New(ociregistry.Logger(log.New(io.Discard, "", 0)))
	f.outside = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := f.failWith.Load(); status != 0 && r.URL.Path != "/v2/" {
			w.WriteHeader(int(status))
			return
		}
		images.ServeHTTP(w, r)
	}))
	t.Cleanup(f.outside.Close)
	f.host = f.outside.Listener.Addr().String()
	image, err := carried.Busybox(t.Context(), t.TempDir())
	f.must(err)
	index, err := layout.ImageIndexFromPath(image.Dir)
	f.must(err)
	manifest, err := index.IndexManifest()
	f.must(err)
	f.busybox, err = index.Image(manifest.Manifests[0].Digest)
	f.must(err)
	return f
}

func (f *tagsFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// newImage returns busybox with the file /patch-level, and with scripts that imitate Node.js.
func (f *tagsFixture) newImage(level string) v1.Image {
	files := map[string]string{
		"patch-level": level, "usr/local/bin/node": "#!/bin/sh\necho v22.0.0\n",
		"usr/local/bin/npm": "#!/bin/sh\ncase $1 in --version) echo 10.0.0 ;; run) cp /patch-level index.js ;; esac\n",
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		f.must(w.WriteHeader(&tar.Header{Name: file, Mode: 0o755, Size: int64(len(files[file]))}))
		_, err := io.WriteString(w, files[file])
		f.must(err)
	}
	f.must(w.Close())
	image, err := mutate.AppendLayers(f.busybox, static.NewLayer(layer.Bytes(), types.OCIUncompressedLayer))
	f.must(err)
	return image
}

// push points a tag of the external registry at an index of two platforms, and returns its digest.
func (f *tagsFixture) push(tag, level string) string {
	index := mutate.AppendManifests(empty.Index,
		mutate.IndexAddendum{Add: f.newImage(level), Platform: &v1.Platform{OS: "linux", Architecture: runtime.GOARCH}},
		mutate.IndexAddendum{Add: f.busybox, Platform: &v1.Platform{OS: "linux", Architecture: "s390x"}})
	reference, err := name.NewTag(f.host + "/" + tag)
	f.must(err)
	f.must(remote.WriteIndex(reference, index))
	digest, err := index.Digest()
	f.must(err)
	return digest.String()
}

func (f *tagsFixture) importImage(reference, level string) {
	dir, err := layout.Write(f.t.TempDir(), empty.Index)
	f.must(err)
	f.must(dir.AppendImage(f.newImage(level)))
	f.run("registry", "import", string(dir), reference).wantExit(exitDone)
}

// writeModule writes a module whose container runs the artifact, and pairs of file names and contents.
func (f *tagsFixture) writeModule(module, artifact string, files ...string) {
	f.repo.Write(module+"/module.json", `{"name": "`+module+`", "artifacts": {"app": `+artifact+`},
		"resources": [{"id": "app", "type": "container", "artifact": "app"}]}`)
	for pair := range slices.Chunk(files, 2) {
		f.repo.Write(module+"/"+pair[0], pair[1])
	}
}

// wantMoved waits until exactly the given modules are behind, each only because a tag has moved.
func (f *tagsFixture) wantMoved(want ...string) {
	f.t.Helper()
	testenv.Eventually(f.t, testenv.Timeout, "tags have moved for "+strings.Join(want, ", "), func() bool {
		var got []string
		for _, m := range decodeOutput[api.BehindOut](f.run("behind", "-o", "json")).Modules {
			if got = append(got, m.Module); len(m.Reasons) != 1 || m.Reasons[0].Code != catalogue.UpstreamMoved {
				return false
			}
		}
		return slices.Equal(got, want)
	}, func() string { return f.run("behind").stdout })
}

// patchLevel downloads a whole image from the mesh's registry, and returns its /patch-level.
func (f *tagsFixture) patchLevel(reference string) (level string) {
	f.t.Helper()
	r, err := registry.ParseReference(reference)
	f.must(err)
	client := f.store.Client(f.t)
	f.must(registrytest.Pull(f.t.Context(), client, r.Path, r.Digest))
	image, err := client.ReadImage(f.t.Context(), r.Path, r.Digest, "linux/"+runtime.GOARCH)
	f.must(err)
	for _, blob := range image.Layers {
		body, _, err := client.Blob(f.t.Context(), r.Path, blob.Digest)
		f.must(err)
		data, err := io.ReadAll(body)
		f.must(errors.Join(err, body.Close()))
		var layer io.Reader = bytes.NewReader(data)
		if unzipped, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			layer = unzipped
		}
		files := tar.NewReader(layer)
		for header, err := files.Next(); err == nil; header, err = files.Next() {
			if header.Name == "patch-level" {
				text, _ := io.ReadAll(files)
				level = string(text)
			}
		}
	}
	return level
}

func TestLongMovedTagsAreBehindUntilBuiltAndDeployed(t *testing.T) {
	f := newTagsFixture(t, time.Second)
	buildKit, owner := testenv.BuildKit(t), "tags-"+strings.ToLower(rand.Text())
	containers, err := engine.Open(testenv.Engine(t), owner)
	f.must(err)
	t.Cleanup(func() {
		f.must(errors.Join(toolchain.Forget(context.Background(), containers, nil), containers.Close()))
	})
	f.configureBuilder = func(b *builder.Builder) {
		b.BuildKit, b.Engine = buildKit, containers
		b.Toolchains = map[string]toolchain.Toolchain{
			"node": &toolchain.Container{Language: "node", Engine: containers, Registry: b.Registry, Owner: owner, Image: f.host + "/node:22"},
		}
	}
	publish := func(level string) (digest string) {
		f.push("node:22", level+" ") // differs from the other images, so that none retains it
		f.push("tools:latest", level)
		f.importImage("local.mesh/server:installed", level)
		return f.push("base:stable", level)
	}
	const dockerfile = `{"kind": "image", "dockerfile": "Dockerfile"}`
	f.writeModule("fixed", dockerfile, "Dockerfile", "FROM "+f.host+"/base:stable@"+publish("one"))
	f.writeModule("from", dockerfile, "Dockerfile", "FROM "+f.host+"/base:stable")
	f.writeModule("copy", dockerfile, "Dockerfile", "FROM scratch\nCOPY --from="+f.host+"/tools /patch-level /")
	f.writeModule("imported", `{"kind": "upstream", "reference": "local.mesh/server:installed"}`)
	f.writeModule("bundle", `{"kind": "bundle", "path": "."}`,
		"package.json", `{"name": "hello", "version": "1.0.0", "main": "index.js", "scripts": {"build": "true"}}`,
		"package-lock.json", `{"lockfileVersion": 3, "packages": {"": {"name": "hello", "version": "1.0.0"}}}`)
	f.repo.Write("compose/module.json", `{"name": "compose", "compose": {"files": ["compose.yaml"]}}`)
	f.repo.Write("compose/compose.yaml", "services:\n  app:\n    build: .\n")
	f.repo.Write("compose/Dockerfile", "FROM "+f.host+"/base:stable")
	f.repo.Commit("modules")
	moving := []string{"bundle", "compose", "copy", "from", "imported"}

	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)
	container := f.runContainerHost("n2")
	wantRunning := func(want string) {
		t.Helper()
		for _, module := range moving {
			app, _ := container(module + "/app")
			if got := strings.TrimSpace(f.patchLevel(app.Image)); got != want {
				t.Fatalf("patch level of %s = %q, want %q", module, got, want)
			}
		}
	}
	eachModule := func(command string) {
		t.Helper()
		for _, module := range moving {
			f.run(command, module, "-y").wantExit(exitDone)
		}
	}
	retain := func() { f.run("registry", "retain", "--keep", "1", "--grace", "0", "-y").wantExit(exitDone) }
	f.run("repo", "add", f.repo.URL()).wantExit(exitDone)
	f.run("build", "--behind").wantExit(exitDone)
	eachModule("deploy")
	f.run("repo", "auto", f.repo.URL(), "deploy").wantExit(exitDone)
	f.wantMoved()

	publish("two")
	f.wantMoved(moving...)
	t.Log(f.run("behind").stdout)
	retain()
	f.run(append([]string{"build", "--verify"}, moving...)...).wantExit(exitDone).wantStdout("unchanged")
	f.wantMoved(moving...)
	f.run("build", "--behind").wantExit(exitDone)
	f.wantMoved()
	wantRunning("one")

	eachModule("deploy")
	wantRunning("two")
	f.outside.Close()
	f.run("build", "bundle", "--no-cache").wantExit(exitDone) // uses the last copy of the toolchain
	f.run("build", "from").wantExit(exitDone).wantStdout("unchanged")
	retain()
	eachModule("rollback")
	wantRunning("one")
}

func TestImportMakesModulesBehindWithoutPolling(t *testing.T) {
	f := newTagsFixture(t, 0)
	f.Source("web", "1")
	f.Hold(builtResult("web", "1", func(m *schema.Manifest) {
		server := m.Artifacts["server"]
		server.Bases = map[string]string{f.host + "/imported:1": digest("old"), f.host + "/external:1": digest("old")}
		m.Artifacts["server"] = server
	}))
	f.push("external:1", "two")
	f.importImage(f.host+"/imported:1", "two")
	f.wantMoved("web")
	f.run("behind").wantStdout("/imported:1 is sha256:")
}

func TestNewerGoInABuildMakesOnlyOlderBuildsBehind(t *testing.T) {
	m := newMesh(t, func(c *reconcile.Config) { c.Toolchains = map[string]string{"go": "go1.26.8"} })
	for _, version := range []string{"8", "10"} {
		m.Source("go"+version, "1")
		m.Hold(builtResult("go"+version, "1", func(m *schema.Manifest) {
			m.Artifacts["program"] = schema.Built{
				Kind: schema.KindBundle, Digest: digest(version), Size: 1, MediaType: schema.MediaTypeTar, Language: "go", Toolchain: "go1.26." + version,
			}
			reconciletest.Current(m)
		}))
	}
	if got := decodeOutput[api.BehindOut](m.run("behind", "-o", "json")).Modules; len(got) != 1 || got[0].Module != "go8" {
		t.Errorf("behind = %+v, want only go8", got)
	}
}
