package registry_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestAttachmentRoundTrip(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		p := publications["signed"](t)
		digest := must(p.publish(t.Context(), client))
		if again := must(p.publish(t.Context(), client)); again != digest {
			t.Errorf("second digest = %s, want %s", again, digest)
		}
		unsigned := must(publishScenario{built: p.built}.publish(t.Context(), client))
		if unsigned != digest {
			t.Errorf("digest with attachments = %s, without = %s, want them equal", digest, unsigned)
		}
		listed := must(client.Referrers(t.Context(), "modules/web", digest))
		if len(listed) != len(attachments) {
			t.Fatalf("%d referrers, want %d", len(listed), len(attachments))
		}
		for i, want := range attachments {
			got, subject, err := client.Attachment(t.Context(), "modules/web", listed[i].Digest)
			if err != nil {
				t.Fatal(err)
			}
			if subject != digest || got.ArtifactType != want.ArtifactType || got.Annotations["of"] != want.Annotations["of"] ||
				listed[i].ArtifactType != want.ArtifactType {
				t.Errorf("attachment = %+v, subject = %s, listed as %+v, want %+v with subject %s", got, subject, listed[i], want, digest)
			}
			for n, file := range want.Files {
				if string(got.Files[n].Data) != string(file.Data) || got.Files[n].Name != file.Name {
					t.Errorf("file = %+v, want %+v", got.Files[n], file)
				}
			}
		}
		if _, _, err := client.Attachment(t.Context(), "modules/web", digest); !errors.Is(err, registry.ErrNotAttached) {
			t.Errorf("Attachment(module digest) error = %v, want ErrNotAttached", err)
		}
		none := digestOf("nothing")
		if listed, err := client.Referrers(t.Context(), "modules/web", none); err != nil || len(listed) != 0 {
			t.Errorf("referrers of an unknown digest = %v, %v, want none", listed, err)
		}
	})
}

// Attachments must be discoverable with go-containerregistry.
func TestOtherClientsListAttachments(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	digest := must(publications["signed"](t).publish(t.Context(), store.Client(t)))
	at := must(name.NewDigest(store.Address + "/modules/web@" + digest))
	transport := store.Transport()
	t.Cleanup(transport.CloseIdleConnections)
	token := store.Token("*", registry.ActionPull)
	index := must(remote.Referrers(at, remote.WithContext(t.Context()), remote.WithTransport(bearerTransport{transport, token})))
	if listed := must(index.IndexManifest()).Manifests; len(listed) != len(attachments) || listed[0].ArtifactType != attachments[0].ArtifactType {
		t.Errorf("referrers = %+v, want both attachments", listed)
	}
}

type bearerTransport struct {
	next  http.RoundTripper
	token string
}

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// Attach adds an entry to the referrers index, and another builder then overwrites the index with a stale
// copy. Attach must notice and add the entry again.
func TestAttachRetriesAfterLostUpdate(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	to := registry.Subject{Repository: "modules/web", Digest: digestOf("the subject"), Size: 11}
	theirs := must(store.Client(t).Attach(t.Context(), to, attachments[1]))
	list := store.URL + "/v2/modules/web/manifests/" + strings.Replace(to.Digest, ":", "-", 1)
	token := store.Token("*", registry.ActionPull, registry.ActionPush)
	old := must(io.ReadAll(sendRequest(t, newHTTPClient(t, store), http.MethodGet, list, token, "Accept", documentTypes).Body))
	f := registrytest.NewFront(t, store)
	var once sync.Once
	f.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		pass.ServeHTTP(w, r)
		if r.Method != http.MethodPut || r.URL.Path != strings.TrimPrefix(list, store.URL) {
			return
		}
		once.Do(func() {
			put := must(http.NewRequestWithContext(t.Context(), http.MethodPut, list, bytes.NewReader(old)))
			put.Header.Set("Authorization", "Bearer "+token)
			put.Header.Set("Content-Type", "application/vnd.oci.image.index.v1+json")
			response := must(newHTTPClient(t, store).Do(put))
			_ = response.Body.Close()
			if response.StatusCode != http.StatusCreated {
				t.Errorf("concurrent write: status = %s, want 201", response.Status)
			}
		})
	}
	ours := must(registrytest.Client(t, f.Reach()).Attach(t.Context(), to, attachments[0]))
	var listed []string
	for _, r := range must(store.Client(t).Referrers(t.Context(), to.Repository, to.Digest)) {
		listed = append(listed, r.Digest)
	}
	if !slices.Equal(listed, []string{theirs, ours}) {
		t.Errorf("referrers = %q, want %s and %s", listed, theirs, ours)
	}
}

func TestTamperedAttachmentIsRejected(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	digest := must(publications["signed"](t).publish(t.Context(), client))
	listed := must(client.Referrers(t.Context(), "modules/web", digest))
	f := registrytest.NewFront(t, store)
	f.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if strings.HasSuffix(r.URL.Path, digestOf(`"b"`)) {
			_, _ = w.Write([]byte(`"c"`))
			return
		}
		pass.ServeHTTP(w, r)
	}
	_, _, err := registrytest.Client(t, f.Reach()).Attachment(context.WithoutCancel(t.Context()), "modules/web", listed[1].Digest)
	if !errors.Is(err, registry.ErrDigest) {
		t.Errorf("error = %v, want ErrDigest", err)
	}
}
