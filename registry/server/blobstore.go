package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distribution/distribution/v3/registry/storage/driver"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// blobStore protects blobs from garbage collection during an image push. When a client with push permission
// reads, uploads or references a blob, blobStore blocks its deletion until the request completes. It also
// updates the blob's modification time, because the collector skips recently modified blobs.
type blobStore struct {
	dir    string
	driver driver.StorageDriver
	shared *s3Usage // set instead of dir for a bucket, whose modification times cannot be updated

	mu       sync.Mutex
	inUse    map[string]int       // number of in-flight requests, by digest
	orphaned map[string]time.Time // when a manifest that referenced the blob was deleted, by digest
}

func newBlobStore(dir string, driver driver.StorageDriver) *blobStore {
	return &blobStore{dir: dir, driver: driver, inUse: map[string]int{}, orphaned: map[string]time.Time{}}
}

func (s *blobStore) close() {
	if s.shared != nil {
		s.shared.bucket.close()
	}
}

// protectBlobsFromGC prevents garbage collection of the blobs with the given digests until the returned
// function is called.
func (s *blobStore) protectBlobsFromGC(digests []string) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, digest := range digests {
		s.inUse[digest]++
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, digest := range digests {
			if s.inUse[digest]--; s.inUse[digest] == 0 {
				delete(s.inUse, digest)
			}
		}
	}
}

var digestPathPattern = regexp.MustCompile(`/(?:blobs|manifests)/(sha256:[0-9a-f]{64})$`)

// serveWithBlobsProtectedFromGC passes r to next. While next runs, garbage collection cannot delete the blobs
// that r references. It is used for clients that have push permission.
func (s *blobStore) serveWithBlobsProtectedFromGC(w http.ResponseWriter, r *http.Request, next http.Handler) error {
	digests, err := extractDigestsFromRequest(w, r)
	if err != nil {
		return err
	}
	defer s.protectBlobsFromGC(digests)()
	if r.Method != http.MethodDelete {
		if err := s.touchBlobs(r.Context(), digests); err != nil {
			registry.Refuse(w, http.StatusInternalServerError, "UNKNOWN", "cannot write to registry storage")
			return fmt.Errorf("update blob modification time: %w", err)
		}
	}
	next.ServeHTTP(w, r)
	return nil
}

// extractDigestsFromRequest returns the digests in a request's path, query and manifest body. If the body cannot be
// read, it also writes the error response.
func extractDigestsFromRequest(w http.ResponseWriter, r *http.Request) ([]string, error) {
	var digests []string
	if match := digestPathPattern.FindStringSubmatch(r.URL.Path); match != nil {
		digests = append(digests, match[1])
	}
	query := r.URL.Query()
	digests = append(append(digests, query["digest"]...), query["mount"]...)
	if r.Method != http.MethodPut || endpointKind(r) != "manifests" {
		return digests, nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, registry.MaxDocument+1))
	if err != nil {
		registry.Refuse(w, http.StatusBadRequest, "MANIFEST_INVALID", "incomplete manifest body")
		return nil, fmt.Errorf("read manifest from request body: %w", err)
	}
	if len(body) > registry.MaxDocument {
		err := fmt.Errorf("the manifest is larger than %d bytes", registry.MaxDocument)
		registry.Refuse(w, http.StatusRequestEntityTooLarge, "MANIFEST_INVALID", err.Error())
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	digests = append(digests, schema.Digest(body))
	return append(digests, registry.Named(body)...), nil
}

// touchBlobs sets the modification time of existing blobs to now.
func (s *blobStore) touchBlobs(ctx context.Context, digests []string) error {
	digests = slices.DeleteFunc(slices.Clone(digests), func(digest string) bool { return !registry.IsDigest(digest) })
	if s.shared != nil {
		return s.shared.markUsed(ctx, digests)
	}
	now := time.Now()
	for _, digest := range digests {
		if err := os.Chtimes(filepath.Join(s.dir, blobPath(digest)), now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// blobPath returns the storage path of a blob's data file.
func blobPath(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return path.Join(blobsRoot, "sha256", hex[:2], hex, "data")
}
