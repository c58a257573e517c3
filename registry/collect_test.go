package registry_test

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

const (
	grace     = 2 * time.Hour
	pastGrace = 100 * time.Hour
)

// listStoredBlobs returns the hex digests of the blobs in a storage directory.
func listStoredBlobs(t *testing.T, dir string) []string {
	t.Helper()
	found := must(filepath.Glob(filepath.Join(dir, "docker/registry/v2/blobs/sha256/*/*/data")))
	for i, path := range found {
		found[i] = filepath.Base(filepath.Dir(path))
	}
	return found
}

// runGC runs a garbage collection and waits for it to finish.
func runGC(t *testing.T, client *registry.Client, grace time.Duration, dry bool) (registry.Collected, error) {
	t.Helper()
	for run := int64(0); ; {
		collection, err := client.Collect(t.Context(), grace, dry, run)
		if err != nil || !collection.Running {
			return collection.Collected, err
		}
		run = collection.ID
	}
}

// deleteAllManifests deletes every manifest that can be listed.
func deleteAllManifests(t *testing.T, client *registry.Client) {
	t.Helper()
	contents, _, err := client.Contents(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, content := range contents {
		for range 2 { // deletion must be idempotent
			if err := client.DeleteManifest(t.Context(), content.Repository, content.Digest); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestContentsListsManifestsAndReferences(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		if contents, dangling, err := client.Contents(t.Context()); err != nil || len(contents)+len(dangling) > 0 {
			t.Fatalf("Contents of an empty registry = %v, %v, %v, want nothing", contents, dangling, err)
		}
		b := newBuiltModule(t)
		digest := must(b.publish(t.Context(), client))
		index := randomIndex("linux/amd64", "linux/arm64")
		image, err := client.PushLayout(t.Context(), writeLayout(t, func(p layout.Path) error { return p.AppendIndex(index) }), "docker.io/library/postgres:15")
		if err != nil {
			t.Fatal(err)
		}
		contents, dangling, err := client.Contents(t.Context())
		if err != nil || len(dangling) > 0 {
			t.Fatal(err, dangling)
		}
		found := map[string]registry.Content{}
		for _, content := range contents {
			found[content.Repository+"@"+content.Digest] = content
		}
		if len(found) != 6 { // the count includes the image index's attestation manifest
			t.Errorf("got %d manifests, want 6: %v", len(found), found)
		}
		module := found["modules/web@"+digest]
		if module.ArtifactType != schema.MediaTypeManifest || len(module.Blobs) != 3 ||
			!slices.Equal(module.Tags, []string{registry.ContentTag(digest), registry.NewestTag}) {
			t.Errorf("module = %+v, want 3 blobs and the content and newest tags", module)
		}
		if server := found["modules/web/server@"+b.manifest.Artifacts["server"].Digest]; len(server.Blobs) != 3 {
			t.Errorf("image = %+v, want 3 blobs", server)
		}
		carried := found["carried/docker.io/library/postgres@"+image.Digest]
		if len(carried.Children) != 3 || !slices.Contains(carried.Tags, "15") || len(carried.Tags) != 2 {
			t.Errorf("mapped image = %+v, want 3 children and 2 tags including 15", carried)
		}
	})
}

func TestListAndCollectRequireRegistryScope(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	for _, token := range []string{
		store.Token("*", registry.ActionPull, registry.ActionPush, registry.ActionDelete),
		store.Token("modules/*", registry.ActionPull, registry.ActionList, registry.ActionCollect),
	} {
		config := store.Config()
		config.Token, config.Attempts = token, 1
		client := registrytest.Client(t, config)
		if _, err := client.Repositories(t.Context()); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("Repositories error = %v, want 403", err)
		}
		if _, err := runGC(t, client, grace, true); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("Collect error = %v, want 403", err)
		}
	}
	config := store.Config()
	config.Token = store.Token(registry.WholeRegistry, registry.ActionList, registry.ActionCollect)
	client := registrytest.Client(t, config)
	if _, err := client.Repositories(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := runGC(t, client, grace, false); err != nil {
		t.Error(err)
	}
	if _, err := runGC(t, client, registry.MinGrace-1, false); httpStatusFromError(err) != http.StatusBadRequest {
		t.Errorf("Collect below MinGrace: error = %v, want 400", err)
	}
}

func TestRepublishAfterDelete(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		b := newBuiltModule(t)
		before := must(b.publish(t.Context(), client))
		publish := func(client *registry.Client) {
			t.Helper()
			if digest := must(b.publish(t.Context(), client)); digest != before {
				t.Errorf("digest = %s, want %s", digest, before)
			}
			if modules := checkIntegrity(t, store); modules != 1 {
				t.Errorf("got %d modules, want 1", modules)
			}
		}
		// Delete the manifests, and publish again before garbage collection has removed their blobs.
		deleteAllManifests(t, client)
		if err := client.Resolve(t.Context(), "modules/web", before); !registry.NotFound(err) {
			t.Fatalf("Resolve after delete: error = %v, want not found", err)
		}
		publish(client)
		// Publishing the same content again must work after garbage collection has deleted its blobs.
		deleteAllManifests(t, client)
		if store.Process == nil {
			store.Age(t, pastGrace)
			freed, err := runGC(t, client, grace, false)
			if err != nil || freed.Blobs == 0 || freed.Bytes == 0 {
				t.Fatalf("Collect = %+v, %v, want some blobs freed", freed, err)
			}
		} else {
			if _, err := runGC(t, client, grace, false); !errors.Is(err, registry.ErrUnsupported) {
				t.Fatalf("Collect error = %v, want ErrUnsupported", err)
			}
			store = runDistributionOfflineGC(t, store)
			client = store.Client(t)
		}
		if left := listStoredBlobs(t, store.Dir); len(left) > 0 {
			t.Errorf("remaining blobs = %q, want none", left)
		}
		publish(client)
	})
}

// runDistributionOfflineGC stops a Distribution registry, runs its offline garbage collector and restarts it.
func runDistributionOfflineGC(t *testing.T, store *registrytest.Registry) *registrytest.Registry {
	t.Helper()
	store.Process.Kill()
	file := filepath.Join(t.TempDir(), "config.yml")
	text := "version: 0.1\nstorage: {filesystem: {rootdirectory: " + store.Dir + "}}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if output, err := exec.CommandContext(t.Context(), "docker-registry", "garbage-collect", file).CombinedOutput(); err != nil {
		t.Fatalf("garbage-collect: %v\n%s", err, output)
	}
	return registrytest.StartDistributionAt(t, store.Dir)
}

func TestCollectKeepsReferencedAndRecentBlobs(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	b := newBuiltModule(t)
	must(b.publish(t.Context(), client))
	for _, text := range []string{"abandoned", "about to be named"} {
		if err := pushTextBlob(t, client, "modules/web", text); err != nil {
			t.Fatal(err)
		}
	}
	total := len(listStoredBlobs(t, store.Dir))
	// Expect three unreferenced blobs: the two pushed above, and OCI's empty placeholder blob. Publishing
	// always uploads the placeholder, but only a module without layers references it.
	if freed, err := runGC(t, client, grace, false); err != nil || freed != (registry.Collected{Young: 3}) {
		t.Errorf("Collect = %+v, %v, want 3 young blobs and none freed", freed, err)
	}
	store.Age(t, pastGrace)
	if exists, err := client.HasBlob(t.Context(), "modules/web", digestOf("about to be named")); err != nil || !exists {
		t.Fatalf("HasBlob = %t, %v, want true", exists, err)
	}
	want := registry.Collected{Blobs: 2, Bytes: int64(len("{}") + len("abandoned")), Young: 1}
	if freed, err := runGC(t, client, grace, true); err != nil || freed != want || len(listStoredBlobs(t, store.Dir)) != total {
		t.Errorf("dry run = %+v, %v, want %+v and no blobs removed", freed, err, want)
	}
	if freed, err := runGC(t, client, grace, false); err != nil || freed != want || len(listStoredBlobs(t, store.Dir)) != total-2 {
		t.Errorf("Collect = %+v, %v, want %+v and 2 blobs removed", freed, err, want)
	}
	if checkIntegrity(t, store) != 1 {
		t.Error("the published module was collected")
	}
	if again := must(runGC(t, client, grace, false)); again != (registry.Collected{Young: 1}) {
		t.Errorf("second Collect = %+v, want 1 young blob and none freed", again)
	}
}

// Contents must find an untagged manifest through the image index that refers to it. Garbage collection must
// keep such a manifest until it is deleted explicitly.
func TestCollectKeepsUntaggedManifests(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	index := randomIndex("linux/amd64", "linux/arm64")
	image := must(client.PushImageLayout(t.Context(), "modules/web/server", writeLayout(t, func(p layout.Path) error { return p.AppendIndex(index) })))
	contents, _, err := client.Contents(t.Context())
	if err != nil || len(contents) != 4 {
		t.Fatalf("Contents = %v, %v, want 4 manifests", contents, err)
	}
	for _, content := range contents {
		if content.Digest == image.Digest {
			continue
		}
		if err := client.DeleteTag(t.Context(), registry.Tag{Repository: "modules/web/server", Name: registry.ContentTag(content.Digest)}); err != nil {
			t.Fatal(err)
		}
	}
	if contents, _, err = client.Contents(t.Context()); err != nil || len(contents) != 4 {
		t.Errorf("Contents after untagging the children = %v, %v, want 4 manifests", contents, err)
	}
	store.Age(t, pastGrace)
	if freed := must(runGC(t, client, grace, false)); freed != (registry.Collected{}) {
		t.Errorf("Collect = %+v, want nothing freed", freed)
	}
	checkIntegrity(t, store)
	deleteAllManifests(t, client)
	store.Age(t, pastGrace) // age the blobs again: reading with a push token restarted their grace period
	if freed := must(runGC(t, client, grace, false)); freed.Blobs == 0 || len(listStoredBlobs(t, store.Dir)) != 0 {
		t.Errorf("Collect = %+v, remaining = %q, want everything freed", freed, listStoredBlobs(t, store.Dir))
	}
}

func TestCollectAbortsOnUnreadableManifest(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	digest := must(newBuiltModule(t).publish(t.Context(), client))
	if err := pushTextBlob(t, client, "modules/web", "abandoned"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(store.Blob(digest), "data"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	store.Age(t, pastGrace)
	before := listStoredBlobs(t, store.Dir)
	if _, err := runGC(t, client, grace, false); err == nil || !strings.Contains(err.Error(), digest) {
		t.Errorf("error = %v, want it to contain the manifest's digest", err)
	}
	if !slices.Equal(before, listStoredBlobs(t, store.Dir)) {
		t.Error("the failed collection removed blobs")
	}
}

// Garbage collection may be interrupted at any point. Content that is in use must stay intact, the next run
// must finish the cleanup, and it must be possible to publish the deleted content again.
func TestLongCollectSurvivesInterruption(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	retained, deleted := newBuiltModule(t), newBuiltModule(t)
	deleted.manifest.Description = "another"
	deleted.layers[0] = newLayer("site", "another site")
	artifact := deleted.manifest.Artifacts["site"]
	artifact.Digest, artifact.Size = deleted.layers[0].Digest, deleted.layers[0].Size
	deleted.manifest.Artifacts["site"] = artifact
	t.Run("fill", func(t *testing.T) {
		store := registrytest.StartAt(t, original)
		client := store.Client(t)
		must(retained.publish(t.Context(), client))
		old := must(deleted.publish(t.Context(), client))
		for repository, digest := range map[string]string{"modules/web": old, "modules/web/server": deleted.manifest.Artifacts["server"].Digest} {
			if err := client.DeleteManifest(t.Context(), repository, digest); err != nil {
				t.Fatal(err)
			}
		}
		store.Age(t, pastGrace)
	})
	killed := errors.New("killed")
	for n := 1; ; n++ {
		dir := filepath.Join(t.TempDir(), "store")
		if out, err := exec.CommandContext(t.Context(), "cp", "-a", original, dir).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		removals := 0
		_, err := server.Collect(t.Context(), dir, grace, func(string) error {
			if removals++; removals >= n { // simulate a crash: the nth deletion and all later ones fail
				return killed
			}
			return nil
		})
		if err != nil && !strings.Contains(err.Error(), killed.Error()) { // Distribution does not wrap errors
			t.Fatal(err)
		}
		store := registrytest.StartAt(t, dir)
		if modules := checkIntegrity(t, store); modules != 1 {
			t.Fatalf("interrupted at deletion %d: got %d modules, want 1", n, modules)
		}
		client := store.Client(t)
		must(runGC(t, client, grace, false))
		if left := must(server.Collect(t.Context(), dir, grace, func(path string) error {
			return errors.New("left over: " + path)
		})); left != (registry.Collected{}) {
			t.Errorf("removal %d: the next collection left %+v", n, left)
		}
		must(deleted.publish(t.Context(), client))
		if modules := checkIntegrity(t, store); modules != 2 {
			t.Fatalf("interrupted at deletion %d: got %d modules after republishing, want 2", n, modules)
		}
		if removals < n {
			if n < 10 {
				t.Errorf("got %d deletions, want at least 9", removals)
			}
			return
		}
	}
}

// Publishing must succeed when it reuses old unreferenced blobs that a concurrent garbage collection is
// trying to delete.
func TestLongPublishDuringCollect(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	b := newBuiltModule(t)
	digest := must(b.publish(t.Context(), client))
	for range 15 {
		deleteAllManifests(t, client)
		store.Age(t, pastGrace)
		var collecting sync.WaitGroup
		for range 2 {
			collecting.Go(func() {
				for range 3 {
					if _, err := runGC(t, client, grace, false); err != nil {
						t.Error(err)
					}
				}
			})
		}
		if again := must(b.publish(t.Context(), client)); again != digest {
			t.Errorf("digest = %s, want %s", again, digest)
		}
		collecting.Wait()
		if modules := checkIntegrity(t, store); modules != 1 {
			t.Fatalf("got %d modules, want 1", modules)
		}
	}
}
