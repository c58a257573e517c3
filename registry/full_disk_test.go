package registry_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// fillDisk uses up all free space in dir's file system.
func fillDisk(t *testing.T, dir string) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "filler"))
	if err != nil {
		t.Error(err)
		return
	}
	defer f.Close()
	for size := 64 << 10; size > 0; {
		if _, err := f.Write(make([]byte, size)); errors.Is(err, syscall.ENOSPC) {
			size /= 16
		} else if err != nil {
			t.Error(err)
			return
		}
	}
}

// For each N, the test publishes a module and fills the registry's disk at the Nth HTTP request. No manifest
// may reference missing or truncated content, and a retry must succeed once there is space.
//
// Outside `make soak`, artifacts other than archives are tested only at every fifth N.
func TestSoakPublishOnFullDiskLeavesNoDanglingReferences(t *testing.T) {
	t.Parallel()
	for kind, start := range map[string]func(t testing.TB, dir string) *registrytest.Registry{
		"embedded":         func(t testing.TB, dir string) *registrytest.Registry { return registrytest.StartAt(t, dir) },
		"distribution-2.8": registrytest.StartDistributionAt,
	} {
		for name, prepare := range publications {
			if kind != "embedded" && name != "archive" {
				continue
			}
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := testenv.SmallDisk(t)
				p, store := prepare(t), start(t, dir)
				failed := 0
				for failing := range p.recordRequests(t, store) {
					if name != "archive" && failing%testenv.Scale(5, 1) != 0 {
						continue
					}
					store.Empty(t)
					if publishOnFullDisk(t, store, p, failing+1) {
						failed++
					}
					if t.Failed() {
						t.Fatalf("failed with the disk full from request %d", failing+1)
					}
				}
				if failed == 0 {
					t.Error("test is ineffective: no publication failed")
				}
			})
		}
	}
}

// publishOnFullDisk publishes a module while the registry's disk fills up, and reports whether publishing
// failed. The failing argument is the number of the first HTTP request that finds the disk full. It also
// checks that a retry succeeds once space is freed.
func publishOnFullDisk(t *testing.T, store *registrytest.Registry, p publishScenario, failing int) bool {
	front := registrytest.NewFront(t, store)
	defer front.Close()
	front.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if n == failing {
			fillDisk(t, store.Dir)
		}
		pass.ServeHTTP(w, r)
	}
	_, err := p.publish(t.Context(), p.newClientViaFaultProxy(t, front, store, 1))
	if err != nil && !strings.Contains(err.Error(), "registry returned 5") {
		t.Errorf("error = %v, want a 5xx status", err)
	}
	if store.Process == nil { // skip the external docker-registry 2.8 process, which returns HTTP 500 for truncated content
		checkIntegrity(t, store)
	}
	if removeErr := os.Remove(filepath.Join(store.Dir, "filler")); removeErr != nil {
		t.Error(removeErr)
	}
	retryErr := p.republish(t, store)
	if retryErr != nil && store.Process != nil && strings.Contains(retryErr.Error(), "remove the folder blobs/sha256/") {
		removeEmptyBlobs(t, store.Dir, "blobs/sha256/*/*/data") // the repairs that the error message recommends
		if strings.Contains(retryErr.Error(), "/link is empty") {
			removeEmptyBlobs(t, store.Dir, "repositories/*/*/_layers/sha256/*/link")
		}
		retryErr = p.republish(t, store)
	}
	if retryErr != nil {
		t.Errorf("republish: %v", retryErr)
	}
	return err != nil
}

// removeEmptyBlobs deletes the folder of each zero-length file in a storage directory that matches the pattern.
func removeEmptyBlobs(t *testing.T, dir, pattern string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "docker/registry/v2", pattern))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.Size() == 0 {
			if err := os.RemoveAll(filepath.Dir(file)); err != nil {
				t.Error(err)
			}
		}
	}
}

// The destination registry's disk fills up during a copy, at a later point in each iteration. The destination
// must never serve an incomplete manifest. Once there is space again, a retry must finish the copy.
func TestSoakReplicateResumesAfterFullDisk(t *testing.T) {
	t.Parallel()
	from := registrytest.Start(t)
	populateRegistry(t, from)
	want := listTags(t, from)
	to := registrytest.StartAt(t, testenv.SmallDisk(t))
	for failing := 1; ; failing += replicationStride {
		to.Empty(t)
		front := registrytest.NewFront(t, to)
		front.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n == failing {
				fillDisk(t, to.Dir)
			}
			pass.ServeHTTP(w, r)
		}
		config := front.Reach()
		config.Attempts = 1
		_, err := from.Client(t).Replicate(t.Context(), registrytest.Client(t, config), registry.ReplicationOptions{})
		if err == nil {
			if failing == 1 {
				t.Fatal("Replicate to a full disk succeeded")
			}
			return // all writes finished before the disk filled up
		}
		if !strings.Contains(err.Error(), "registry returned 5") {
			t.Errorf("disk full at request %d: error = %v, want a 5xx status", failing, err)
		}
		checkReferences(t, to, 0)
		if err := os.Remove(filepath.Join(to.Dir, "filler")); err != nil {
			t.Fatal(err)
		}
		if _, err := from.Client(t).Replicate(t.Context(), to.Client(t), registry.ReplicationOptions{}); err != nil {
			t.Fatalf("disk full at request %d: retry failed: %v", failing, err)
		}
		if got := listTags(t, to); !slices.Equal(got, want) {
			t.Fatalf("disk full at request %d: destination differs from the source:\n%s", failing, strings.Join(got, "\n"))
		}
	}
}
