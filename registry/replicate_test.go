package registry_test

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// populateRegistry publishes a signed module, an image and a tagged index. It returns the module's digest.
func populateRegistry(t *testing.T, store *registrytest.Registry) (digest string) {
	t.Helper()
	client := store.Client(t)
	digest = must(publications["signed"](t).publish(t.Context(), client))
	must(publications["image"](t).publish(t.Context(), client))
	dir := writeIndexLayout(t)
	must(client.PushLayout(t.Context(), dir, "docker.io/library/postgres:16"))
	return digest
}

func writeIndexLayout(t *testing.T) string {
	return writeLayout(t, func(p layout.Path) error { return p.AppendIndex(randomIndex("linux/amd64", "linux/arm64")) })
}

// listTags returns a registry's contents as sorted "repository@digest tag" strings.
func listTags(t *testing.T, store *registrytest.Registry) []string {
	t.Helper()
	contents, _, err := store.Client(t).Contents(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, content := range contents {
		for _, tag := range append(content.Tags, registry.ContentTag(content.Digest)) {
			found = append(found, content.Repository+"@"+content.Digest+" "+tag)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func TestReplicateCopiesEverything(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, from *registrytest.Registry) {
		digest := populateRegistry(t, from)
		to := registrytest.Start(t)
		result, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{})
		if err != nil || result.Done == 0 || result.Done != result.Total || result.Bytes == 0 || len(result.Missing) > 0 {
			t.Fatalf("Replicate = %+v, %v, want a complete copy", result, err)
		}
		if got, want := listTags(t, to), listTags(t, from); !slices.Equal(got, want) {
			t.Errorf("destination has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if attached := must(to.Client(t).Referrers(t.Context(), "modules/web", digest)); len(attached) != len(attachments) {
			t.Errorf("%d attachments, want %d", len(attached), len(attachments))
		}
		checkReferences(t, to, 0)
		again, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{})
		if err != nil || again.Bytes != 0 || again.Done != result.Done {
			t.Errorf("second Replicate = %+v, %v, want the same manifests and no bytes copied", again, err)
		}
	})
}

// Tests interrupt a replication at its Nth request, for increasing N. replicationStride is the step by which
// N grows.
var replicationStride = testenv.Scale(17, 1)

// Each round takes the destination registry down at a different point in the copy. Every OCI manifest copied
// before the outage must be complete, and a retry must finish the copy.
func TestSoakReplicateResumesAfterOutage(t *testing.T) {
	t.Parallel()
	from := registrytest.Start(t)
	populateRegistry(t, from)
	want := listTags(t, from)
	for failFrom := 1; ; failFrom += replicationStride {
		to := registrytest.Start(t)
		f := registrytest.NewFront(t, to)
		f.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n >= failFrom {
				panic(http.ErrAbortHandler)
			}
			pass.ServeHTTP(w, r)
		}
		config := f.Reach()
		config.Attempts = 1
		_, err := from.Client(t).Replicate(t.Context(), registrytest.Client(t, config), registry.ReplicationOptions{})
		if err == nil {
			if failFrom == 1 {
				t.Fatal("Replicate to an unreachable registry succeeded")
			}
			return // the copy finished before the outage
		}
		checkReferences(t, to, 0)
		if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
			t.Fatalf("outage at request %d: retry failed: %v", failFrom, err)
		}
		if got := listTags(t, to); !slices.Equal(got, want) {
			t.Fatalf("outage at request %d: destination differs from the source:\n%s", failFrom, strings.Join(got, "\n"))
		}
	}
}

func TestReplicateReportsMissingBlob(t *testing.T) {
	t.Parallel()
	from, to := registrytest.Start(t), registrytest.Start(t)
	b := newBuiltModule(t).withOnlyArtifact("site")
	populateRegistry(t, from)
	from.Lose(t, b.layers[0].Digest)
	result, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{})
	if err != nil || len(result.Missing) != 1 || !strings.Contains(result.Missing[0], b.layers[0].Digest) {
		t.Fatalf("Replicate = %+v, %v, want only the lost blob in Missing", result, err)
	}
	if got, want := len(listTags(t, to)), len(listTags(t, from)); got != want-1 {
		t.Errorf("destination has %d tags, want one fewer than the source's %d", got, want)
	}
}

// When a mesh switches registries, the new registry accepts writes while old content is still being copied.
// The copy must not overwrite those newer tags and attachments.
func TestReplicateKeepsNewerTagsAndMergesAttachments(t *testing.T) {
	t.Parallel()
	from, to := registrytest.Start(t), registrytest.Start(t)
	digest := populateRegistry(t, from)
	destination := to.Client(t)
	must(destination.PushLayout(t.Context(), writeIndexLayout(t), "docker.io/library/postgres:16"))
	newer := must(destination.ResolveUpstream(t.Context(), "docker.io/library/postgres:16"))
	subject := registry.Subject{Repository: "modules/web", Digest: digest, Size: 1}
	must(destination.Attach(t.Context(), subject, registry.Attachment{ArtifactType: "application/vnd.example.third+json"}))
	for range 2 {
		if _, err := from.Client(t).Replicate(t.Context(), destination, registry.ReplicationOptions{KeepTags: true}); err != nil {
			t.Fatal(err)
		}
		if attached := must(destination.Referrers(t.Context(), "modules/web", digest)); len(attached) != len(attachments)+1 {
			t.Errorf("%d attachments, want %d", len(attached), len(attachments)+1)
		}
		if now := must(destination.ResolveUpstream(t.Context(), "docker.io/library/postgres:16")); now != newer {
			t.Errorf("tag was reverted from %s to %s", newer, now)
		}
	}
	if _, err := from.Client(t).Replicate(t.Context(), destination, registry.ReplicationOptions{}); err != nil {
		t.Fatal(err)
	}
	if now := must(destination.ResolveUpstream(t.Context(), "docker.io/library/postgres:16")); now == newer {
		t.Error("tag was not overwritten without KeepTags")
	}
}

// Blobs missing from the destination are detected even though their manifests still exist.
func TestReplicateRestoresLostBlobs(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, to *registrytest.Registry) {
		from := registrytest.Start(t)
		digest := populateRegistry(t, from)
		if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
			t.Fatal(err)
		}
		contents, _, err := from.Client(t).Contents(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lost := map[string]bool{}
		for _, content := range contents {
			for _, blob := range content.Blobs {
				lost[blob.Digest] = true
			}
		}
		for blob := range lost {
			to.Lose(t, blob)
		}
		if lacks := must(to.Client(t).MissingContent(t.Context(), "modules/web", digest)); len(lacks) == 0 {
			t.Error("Lacks reported nothing after blobs were deleted")
		}
		if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
			t.Fatal(err)
		}
		for _, content := range contents {
			if lacks := must(to.Client(t).MissingContent(t.Context(), content.Repository, content.Digest)); len(lacks) > 0 {
				t.Errorf("missing after the second copy = %v, want none", lacks)
			}
		}
	})
}

// Replicate must repair a destination tag that is listed but has no digest, as left by a crash or a full
// disk.
func TestReplicateRepairsBrokenTags(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, to *registrytest.Registry) {
		from := registrytest.Start(t)
		populateRegistry(t, from)
		if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
			t.Fatal(err)
		}
		want := listTags(t, to)
		for name, corrupt := range map[string]func(link string) error{
			"gone":  func(link string) error { return os.RemoveAll(filepath.Dir(link)) },
			"empty": func(link string) error { return os.Truncate(link, 0) },
		} {
			links, err := filepath.Glob(filepath.Join(to.Dir, "docker/registry/v2/repositories/modules/*/_manifests/tags/*/current/link"))
			if err != nil || len(links) < 2 {
				t.Fatalf("got %d tags, %v, want at least 2", len(links), err)
			}
			for _, link := range links {
				if err := corrupt(link); err != nil {
					t.Fatal(err)
				}
			}
			config := to.Config()
			config.Attempts = 1
			if _, err := from.Client(t).Replicate(t.Context(), registrytest.Client(t, config), registry.ReplicationOptions{}); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if got := listTags(t, to); !slices.Equal(got, want) {
				t.Errorf("%s: destination has\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		}
	})
}

// Replicate must fail if the destination acknowledges uploads but does not store them.
func TestReplicateDetectsDroppedUploads(t *testing.T) {
	t.Parallel()
	from, to := registrytest.Start(t), registrytest.Start(t)
	populateRegistry(t, from)
	front := registrytest.NewFront(t, to)
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if digest := r.URL.Query().Get("digest"); r.Method == http.MethodPut && digest != "" {
			defer to.Lose(t, digest)
		}
		pass.ServeHTTP(w, r)
	}
	_, err := from.Client(t).Replicate(t.Context(), registrytest.Client(t, front.Reach()), registry.ReplicationOptions{})
	if err == nil || !strings.Contains(err.Error(), "the registry accepted the upload but does not have the blob") {
		t.Errorf("error = %v, want it to report the dropped upload", err)
	}
}

// Replicate must detect a truncated blob, as left by an interrupted restore of the registry's storage
// directory.
func TestReplicateDetectsTruncatedBlob(t *testing.T) {
	t.Parallel()
	from, to := registrytest.Start(t), registrytest.Start(t)
	populateRegistry(t, from)
	if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
		t.Fatal(err)
	}
	truncated := newBuiltModule(t).withOnlyArtifact("site").layers[0].Digest
	if err := os.Truncate(filepath.Join(to.Blob(truncated), "data"), 1); err != nil {
		t.Fatal(err)
	}
	_, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{})
	if err == nil || !strings.Contains(err.Error(), "remove the folder blobs/sha256/") {
		t.Fatalf("error = %v, want advice to remove the damaged blob", err)
	}
	to.Lose(t, truncated)
	if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
		t.Fatal(err)
	}
	checkReferences(t, to, 0)
}

// If the source lacks a module's manifest, or a manifest that an index lists, Replicate reports that without
// failing.
func TestReplicateReportsMissingManifests(t *testing.T) {
	t.Parallel()
	from, to := registrytest.Start(t), registrytest.Start(t)
	module := populateRegistry(t, from)
	contents, _, err := from.Client(t).ContentsOf(t.Context(), "carried/docker.io/library/postgres")
	if err != nil {
		t.Fatal(err)
	}
	index := contents[slices.IndexFunc(contents, func(c registry.Content) bool { return len(c.Children) > 0 })]
	for _, digest := range []string{module, index.Children[0]} {
		from.Lose(t, digest)
	}
	result, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{index.Digest, registry.ContentTag(module), registry.ContentTag(index.Children[0])} {
		if !slices.ContainsFunc(result.Missing, func(lost string) bool { return strings.Contains(lost, want) }) {
			t.Errorf("Missing does not contain %s: %v", want, result.Missing)
		}
	}
	checkReferences(t, to, 0)
}
