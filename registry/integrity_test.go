package registry_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// integrityChecker reads a registry with raw HTTP requests and fails the test on any dangling reference.
type integrityChecker struct {
	t       *testing.T
	store   *registrytest.Registry
	client  *http.Client
	token   string
	modules int
	// attached is the expected number of attachments, such as SBOMs, of each module manifest.
	attached int
}

// checkPublished is like [checkIntegrity], and also checks the attachments of a signed publication.
func checkPublished(t *testing.T, store *registrytest.Registry, p publishScenario) (modules int) {
	t.Helper()
	attached := 0
	if p.signed {
		attached = len(attachments)
	}
	return checkReferences(t, store, attached)
}

// checkIntegrity checks that every published version of the module "web" is intact in the registry, including
// its artifacts. It returns the number of versions found.
func checkIntegrity(t *testing.T, store *registrytest.Registry) (modules int) {
	t.Helper()
	return checkReferences(t, store, 0)
}

func checkReferences(t *testing.T, store *registrytest.Registry, attached int) (modules int) {
	t.Helper()
	w := &integrityChecker{t: t, store: store, client: newHTTPClient(t, store), token: store.Token("*", registry.ActionPull), attached: attached}
	for _, repository := range []string{"modules/web", "modules/web/server", "modules/web/program"} {
		var list struct{ Tags []string }
		response, data := w.sendRequest("GET", repository, "tags/list")
		if response.StatusCode == http.StatusNotFound {
			continue
		}
		if err := json.Unmarshal(data, &list); err != nil {
			t.Fatal(err)
		}
		for _, tag := range list.Tags {
			link := filepath.Join(store.Dir, "docker/registry/v2/repositories", repository, "_manifests/tags", tag, "current/link")
			if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
				continue // a full disk can leave a tag that is listed but points to no manifest
			}
			w.checkManifestOrIndex(repository, tag)
		}
	}
	return w.modules
}

func (w *integrityChecker) sendRequest(method, repository, path string) (*http.Response, []byte) {
	w.t.Helper()
	response := sendRequest(w.t, w.client, method, w.store.URL+"/v2/"+repository+"/"+path, w.token, "Accept", documentTypes)
	data, err := io.ReadAll(response.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return response, data
}

func (w *integrityChecker) checkManifestOrIndex(repository, reference string) {
	w.t.Helper()
	response, data := w.sendRequest("GET", repository, "manifests/"+reference)
	if response.StatusCode != http.StatusOK {
		w.t.Errorf("referenced manifest %s:%s: status = %s, want 200", repository, reference, response.Status)
		return
	}
	if response.Header.Get("Content-Type") == "application/vnd.oci.image.index.v1+json" {
		for _, child := range must(v1.ParseIndexManifest(bytes.NewReader(data))).Manifests {
			w.checkManifestOrIndex(repository, child.Digest.String())
		}
		return
	}
	m := must(v1.ParseManifest(bytes.NewReader(data)))
	for _, layer := range append(m.Layers, m.Config) {
		w.checkBlob(repository, layer.Digest.String())
	}
	if m.Config.MediaType == schema.MediaTypeConfig {
		if reference != registry.NewestTag { // the newest manifest is also visited under its m-<hex> tag, so count it only there
			w.modules++
		}
		w.checkModuleArtifacts(repository, m.Config.Digest.String())
		w.checkReferrers(repository, schema.Digest(data))
	}
}

// checkReferrers verifies a module's attachments through the OCI referrers tag.
func (w *integrityChecker) checkReferrers(repository, digest string) {
	w.t.Helper()
	if w.attached == 0 {
		return
	}
	response, data := w.sendRequest("GET", repository, "manifests/"+strings.Replace(digest, ":", "-", 1))
	if response.StatusCode != http.StatusOK {
		w.t.Errorf("referrers index of module %s: status = %s, want 200", digest, response.Status)
		return
	}
	listed := must(v1.ParseIndexManifest(bytes.NewReader(data))).Manifests
	if len(listed) != w.attached {
		w.t.Errorf("module %s has %d referrers, want %d", digest, len(listed), w.attached)
	}
	for _, referrer := range listed {
		_, data := w.sendRequest("GET", repository, "manifests/"+referrer.Digest.String())
		if m := must(v1.ParseManifest(bytes.NewReader(data))); m.Subject == nil || m.Subject.Digest.String() != digest || m.ArtifactType != referrer.ArtifactType {
			w.t.Errorf("referrer %s of %s has the wrong type or subject: %+v", referrer.Digest, digest, m.Subject)
		}
	}
}

func (w *integrityChecker) checkBlob(repository, digest string) {
	w.t.Helper()
	if got, _ := w.sendRequest("HEAD", repository, "blobs/"+digest); got.StatusCode != http.StatusOK {
		w.t.Errorf("referenced blob %s@%s: status = %s, want 200", repository, digest, got.Status)
	}
}

func (w *integrityChecker) checkModuleArtifacts(repository, config string) {
	w.t.Helper()
	var manifest schema.Manifest
	_, data := w.sendRequest("GET", repository, "blobs/"+config)
	if err := json.Unmarshal(data, &manifest); err != nil {
		w.t.Fatal(err)
	}
	for name, built := range manifest.Artifacts {
		switch built.Kind {
		case schema.KindArchive, schema.KindBundle:
			w.checkBlob(repository, built.Digest)
		default:
			w.checkManifestOrIndex(registry.ImageRepository(manifest.Module, name), built.Digest)
		}
		if built.Image != "" {
			w.checkManifestOrIndex(registry.ImageRepository(manifest.Module, name), built.Image)
		}
	}
}

// countUploads counts the registry's open upload sessions. It ignores the partial-checksum files that the
// Distribution registry leaves behind after a cancelled upload.
func countUploads(t *testing.T, store *registrytest.Registry) (open int) {
	t.Helper()
	err := filepath.WalkDir(store.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "startedat" {
			open++
		}
		return nil // ignore files removed during the walk
	})
	if err != nil {
		t.Fatal(err)
	}
	return open
}
