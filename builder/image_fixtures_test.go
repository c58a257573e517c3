package builder_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	ocitar "github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const fromBusybox = "FROM " + carried.BusyboxReference + "\n"

// newImageRig returns a test builder that uses the shared BuildKit daemon and has a busybox image in its
// registry.
func newImageRig(t *testing.T) *testRig {
	t.Helper()
	r := newTestRig(t, "one", registrytest.Start(t)).withBuildKit()
	r.importToolchainImage(sampleProject{makeImage: carried.Busybox})
	r.OpenAccess = func(url string, sealed schema.Sealed) ([]byte, error) {
		return pki.OpenRepository(r.sealingKey, pki.BuildAccess, url, sealed)
	}
	return r
}

func (r *testRig) withBuildKit() *testRig {
	r.t.Helper()
	r.BuildKit = testenv.BuildKit(r.t)
	return r
}

// grantSecrets returns job with the given build secrets attached, encrypted for the builder under test.
func (r *testRig) grantSecrets(job schema.Job, secrets map[string][]byte) schema.Job {
	r.t.Helper()
	return r.withSealedAccess(job, schema.BuildAccess{Secrets: secrets})
}

func (r *testRig) withSealedAccess(job schema.Job, access schema.BuildAccess) schema.Job {
	r.t.Helper()
	private, public, err := pki.NewSealingKey()
	noError(r.t, err)
	data, err := json.Marshal(access)
	noError(r.t, err)
	sealed, err := pki.SealRepository(public, pki.BuildAccess, job.Repository, 1, data)
	noError(r.t, err)
	r.sealingKey, job.Access = private, map[string]schema.Sealed{r.Name: sealed}
	return job
}

// commitImageModule commits a module named "m" with one image artifact named "i". artifactFields is extra
// JSON for that artifact. namesAndContents lists additional files as pairs of name and content.
func commitImageModule(t *testing.T, artifactFields, dockerfile string, namesAndContents ...string) (*testenv.Repo, schema.Job) {
	t.Helper()
	repo := testenv.Git(t)
	if artifactFields != "" {
		artifactFields = ", " + artifactFields
	}
	repo.Write("module.json", `{"name": "m", "artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile"`+artifactFields+`}}}`)
	repo.Write("Dockerfile", dockerfile)
	for pair := range slices.Chunk(namesAndContents, 2) {
		repo.Write(pair[0], pair[1])
	}
	repo.Commit("add an image")
	return repo, schema.Job{Schema: schema.Version, ID: "b-1", Repository: repo.URL()}
}

func newImageBuildJob(t *testing.T, fields, dockerfile string, files ...string) schema.Job {
	t.Helper()
	_, job := commitImageModule(t, fields, dockerfile, files...)
	return job
}

// pulledImage is the content of a built image, as downloaded from the registry.
type pulledImage struct {
	manifest v1.Manifest
	config   v1.ConfigFile
	files    map[string]string
	headers  map[string]*tar.Header
	all      bytes.Buffer // the config and every uncompressed layer
}

func (r *testRig) pullImage(result schema.Result) *pulledImage {
	r.t.Helper()
	return r.pullPlatform(result, platform)
}

func (r *testRig) pullPlatform(result schema.Result, platform string) *pulledImage {
	r.t.Helper()
	stored, err := r.client.ReadImage(r.t.Context(), registry.ImageRepository(result.Module, "i"), result.Manifest.Artifacts["i"].Digest, platform)
	noError(r.t, err)
	image := &pulledImage{files: map[string]string{}, headers: map[string]*tar.Header{}}
	noError(r.t, errors.Join(json.Unmarshal(stored.Manifest, &image.manifest), json.Unmarshal(stored.Config, &image.config)))
	image.all.Write(stored.Config)
	for _, blob := range stored.Layers {
		layer, err := ocitar.LayerFromOpener(func() (io.ReadCloser, error) {
			body, _, err := r.client.Blob(r.t.Context(), blob.Repository, blob.Digest)
			return body, err
		})
		noError(r.t, err)
		body, err := layer.Uncompressed()
		noError(r.t, err)
		image.readLayer(r.t, body)
	}
	return image
}

func (i *pulledImage) readLayer(t testing.TB, body io.ReadCloser) {
	t.Helper()
	defer body.Close()
	for files := tar.NewReader(io.TeeReader(body, &i.all)); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		noError(t, err)
		data, err := io.ReadAll(files)
		noError(t, err)
		name := path.Clean(header.Name)
		i.files[name], i.headers[name] = strings.TrimSpace(string(data)), header
	}
}

func (i *pulledImage) assertFiles(t *testing.T, want map[string]string) {
	t.Helper()
	for name, content := range want {
		if got, ok := i.files[name]; !ok || got != content {
			t.Errorf("/%s = %q (exists: %t), want %q", name, got, ok, content)
		}
	}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func assertContains(t *testing.T, label, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(got, part) {
			t.Errorf("%s = %q, want it to contain %q", label, got, part)
		}
	}
}
