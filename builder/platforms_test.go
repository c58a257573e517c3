package builder_test

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// foreignPlatform is not the platform of any machine that runs the tests.
const foreignPlatform = "linux/loong64"

// archWriter is a toolchain whose programs contain only their architecture, so that the tests need not compile
// a second standard library. It cannot compile for s390x.
type archWriter struct{}

func (archWriter) Version(context.Context) (string, error) { return "go1.26.0", nil }

func (archWriter) Compile(_ context.Context, c toolchain.Compilation) (compile.Product, error) {
	if c.Options.Arch == "s390x" {
		return compile.Product{}, fault.Failed(compile.ReasonCompile, "", "build constraints exclude all Go files")
	}
	return compile.Product{Entries: []archive.Entry{archive.Text("app", c.Options.Arch)}, Entrypoint: []string{"/app"}, Components: []compile.Component{}}, nil
}

// newGoJob returns a job for a Go module that a container and an archive resource both use.
func newGoJob(t *testing.T, bundleFields, moreArtifacts string) schema.Job {
	t.Helper()
	return projectFiles{
		"go.mod":  "module example.org/app\n\ngo 1.22\n",
		"main.go": "package main\n\nimport \"runtime\"\n\nfunc main() { println(runtime.GOARCH) }\n",
		"module.json": `{"name": "m", "artifacts": {"app": {"kind": "bundle", "path": "."` + bundleFields + `}` + moreArtifacts + `}, "resources": [
			{"id": "run", "type": "container", "artifact": "app"}, {"id": "files", "type": "archive", "artifact": "app", "path": "/opt/m"}]}`,
	}.commitAsBuildJob(t, "")
}

func withTargets(job schema.Job, required string, optional ...string) schema.Job {
	job.Targets = &schema.Targets{Required: strings.Fields(required), Optional: optional}
	return job
}

func resourcesOn(result schema.Result, platform string) (resources []schema.Resource) {
	for _, resource := range result.Manifest.Resources {
		resources = append(resources, result.Manifest.ResourceForPlatform(resource, platform))
	}
	return resources
}

// readBundleFile returns a file from the tar of a bundle of module m.
func (r *testRig) readBundleFile(digest, name string) string {
	r.t.Helper()
	body, _, err := r.client.Blob(r.t.Context(), registry.ManifestRepository("m"), digest)
	noError(r.t, err)
	image := &pulledImage{files: map[string]string{}, headers: map[string]*tar.Header{}}
	image.readLayer(r.t, body)
	return image.files[name]
}

// importImage imports an image with the given entries for each platform, and returns its name.
func (r *testRig) importImage(name string, entries []archive.Entry, platforms ...string) string {
	r.t.Helper()
	var packed bytes.Buffer
	noError(r.t, archive.Pack(&packed, entries))
	layer := filepath.Join(r.t.TempDir(), "layer.tar")
	noError(r.t, os.WriteFile(layer, packed.Bytes(), 0o600))
	var layouts []string
	for _, platform := range platforms {
		layouts = append(layouts, r.t.TempDir())
		_, err := r.client.BundleImage(r.t.Context(), layouts[len(layouts)-1], registry.BundleImage{
			Platform: platform, Layer: layer, Digest: schema.Digest(packed.Bytes()), Size: int64(packed.Len()),
		})
		noError(r.t, err)
	}
	index := r.t.TempDir()
	_, err := registry.MergeLayouts(index, layouts)
	noError(r.t, err)
	_, err = r.client.PushLayout(r.t.Context(), index, name)
	noError(r.t, err)
	return name
}

func newCrossRig(t *testing.T) *testRig {
	t.Helper()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.Toolchains = map[string]toolchain.Toolchain{compile.Go: archWriter{}}
	return r
}

func TestAddingAPlatformKeepsTheResourcesOfTheOthers(t *testing.T) {
	t.Parallel()
	r, job := newCrossRig(t), newGoJob(t, "", "")
	alone := r.mustBuild(job)
	if got := r.mustBuild(withTargets(job, platform)).Digest; got != alone.Digest {
		t.Errorf("manifest for the builder's platform = %s, want %s as without targets", got, alone.Digest)
	}

	job.Current = &schema.CurrentManifest{Digest: alone.Digest, Tree: alone.Tree, Recipe: alone.Manifest.Recipe}
	job.Verify = true
	both := r.mustBuild(withTargets(job, platform, foreignPlatform))
	if got := resourcesOn(both, platform); !reflect.DeepEqual(got, alone.Manifest.Resources) {
		t.Errorf("resources on %s = %+v, want the same as before: %+v", platform, got, alone.Manifest.Resources)
	}
	if !both.Reproducible["app"].Same {
		t.Errorf("reproduction = %+v, want the same", both.Reproducible)
	}
	foreign := resourcesOn(both, foreignPlatform)
	if got := r.readBundleFile(foreign[1].Digest, "app"); got != "loong64" || !strings.HasSuffix(foreign[1].Source, foreign[1].Digest) {
		t.Errorf("archive on %s = %q from %s, want its own build", foreignPlatform, got, foreign[1].Source)
	}
	image, err := r.client.ReadImage(t.Context(), registry.ImageRepository("m", "app"), both.Manifest.Artifacts["app"].Image, foreignPlatform)
	noError(t, err)
	if digest := schema.Digest(image.Manifest); !strings.HasSuffix(foreign[0].Image, "@"+digest) {
		t.Errorf("image on %s = %s, want the index's %s", foreignPlatform, foreign[0].Image, digest)
	}
	r.fetchSBOM(both, both.Manifest.Artifacts["app"].Files("app")[1].Name)

	job.Current.Digest, job.Verify = both.Digest, false
	if got := r.build(withTargets(job, foreignPlatform+" "+platform)).Outcome; got != schema.OutcomeUnchanged {
		t.Errorf("outcome once the manifest has both platforms = %s, want unchanged", got)
	}
}

func TestBundlePlatformsFollowTheJobAndTheModule(t *testing.T) {
	t.Parallel()
	r := newCrossRig(t)
	base := r.importImage("local.mesh/base:1", []archive.Entry{archive.Text("base", "")}, "linux/amd64", "linux/arm64")
	plain, based := newGoJob(t, "", ""), newGoJob(t, `, "base": "base"`, `, "base": {"kind": "upstream", "reference": "`+base+`"}`)
	for name, c := range map[string]struct {
		job       schema.Job
		want, log string
	}{
		"not the builder's":         {withTargets(plain, foreignPlatform), foreignPlatform, ""},
		"optional does not build":   {withTargets(plain, "linux/arm64", "linux/s390x"), "linux/arm64", "warning: not built for linux/s390x"},
		"base has both":             {withTargets(based, "linux/arm64", "linux/amd64", foreignPlatform), "linux/amd64 linux/arm64", ""},
		"base lacks a required one": {withTargets(based, "linux/amd64 "+foreignPlatform), "linux/amd64", "because artifact base has only"},
	} {
		result := r.mustBuild(c.job)
		if got := result.Manifest.Artifacts["app"].Platforms; !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: platforms = %v, want %s", name, got, c.want)
		}
		assertContains(t, name+": log", result.Log, c.log)
	}
	r.mustFail(withTargets(plain, "linux/amd64 linux/s390x"), schema.OutcomeFailed, builder.ReasonCompile)
	r.mustFail(withTargets(based, foreignPlatform), schema.OutcomeFailed, builder.ReasonUpstream)
	cgo := r.mustFail(withTargets(newGoJob(t, `, "cgo": true`, ""), foreignPlatform), schema.OutcomeRefused, builder.ReasonPlatform)
	assertContains(t, "remedy", cgo.Error.Remedy, "add a builder on a "+foreignPlatform+" node")
}

// elfHeader returns the start of an executable for a machine type, which is all that the kernel needs to refuse it.
func elfHeader(machine uint16) string {
	return "\x7fELF\x02\x01\x01" + strings.Repeat("\x00", 9) + "\x02\x00" + string([]byte{byte(machine), byte(machine >> 8)}) + strings.Repeat("\x00", 44)
}

func TestDockerfileForAnotherPlatform(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.BuildKit = testenv.BuildKit(t)
	program := archive.Text("program", elfHeader(0xfeed))
	program.Kind = archive.Executable
	from := "FROM " + r.importImage("local.mesh/foreign:1", []archive.Entry{program}, foreignPlatform) + "\n"

	copying := withTargets(newImageBuildJob(t, "", from+"COPY module.json /\n"), foreignPlatform, platform)
	if got := r.mustBuild(copying).Manifest.Artifacts["i"].Platforms; !slices.Equal(got, []string{foreignPlatform}) {
		t.Errorf("platforms = %v, want only the required %s", got, foreignPlatform)
	}
	copying.Targets.Native = true
	r.mustFail(copying, schema.OutcomeRefused, builder.ReasonPlatform)

	running := r.mustFail(withTargets(newImageBuildJob(t, "", from+`RUN ["/program"]`), foreignPlatform), schema.OutcomeRefused, builder.ReasonPlatform)
	assertContains(t, "remedy", running.Error.Remedy, "install qemu-user-static on node one")
}

// importRelabelled adds a platform to an imported image, with the same files. Its programs run without an emulator.
func (r *testRig) importRelabelled(reference, platform string) {
	r.t.Helper()
	var saved bytes.Buffer
	_, err := r.client.SaveImage(r.t.Context(), reference, "linux/"+runtime.GOARCH, "saved:1", "", &saved)
	noError(r.t, err)
	native, err := tarball.Image(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(saved.Bytes())), nil }, nil)
	noError(r.t, err)
	var index v1.ImageIndex = empty.Index
	for _, arch := range []string{runtime.GOARCH, strings.TrimPrefix(platform, "linux/")} {
		config, err := native.ConfigFile()
		noError(r.t, err)
		config.Architecture = arch
		image, err := mutate.ConfigFile(native, config)
		noError(r.t, err)
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Platform: config.Platform()})
	}
	dir := r.t.TempDir()
	_, err = layout.Write(dir, mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: index}))
	noError(r.t, err)
	_, err = r.client.PushLayout(r.t.Context(), dir, reference)
	noError(r.t, err)
}

func TestLongNodeBundleForAnotherPlatformUsesThatPlatformsToolchain(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t).withBuildKit()
	r.Network.Enabled = true
	image := r.importFakeNodeJSImage()
	r.Toolchains = map[string]toolchain.Toolchain{
		compile.Node: &toolchain.Container{Language: compile.Node, Engine: r.Engine, Registry: r.client, Owner: r.owner, Image: image},
	}
	t.Cleanup(func() { noError(t, toolchain.Forget(context.Background(), r.Engine, nil)) })
	job := withTargets(shellProject.commitAsBuildJob(t, ""), foreignPlatform)
	refused := r.mustFail(job, schema.OutcomeRefused, builder.ReasonPlatform)
	assertContains(t, "remedy", refused.Error.Remedy, "toolchain-node=IMAGE")

	r.importRelabelled(image, foreignPlatform)
	built := r.mustBuild(job).Manifest.Artifacts["app"]
	if got := r.readBundleFile(built.Digest, "app/index.js"); got != "built" {
		t.Errorf("index.js = %q, want the build script's output", got)
	}
	stored, err := r.client.ReadImage(t.Context(), registry.ImageRepository("m", "app"), built.Image, foreignPlatform)
	noError(t, err)
	assertContains(t, "image config", string(stored.Config), `"architecture":"loong64"`)
}
