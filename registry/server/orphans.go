package server

import (
	"context"
	"net/http"
	"time"

	"github.com/mesh-control/mesh/registry"
)

// cutoffs are the times before which an unreferenced blob must have been used last to be collected.
type cutoffs struct {
	unreferenced time.Time
	// orphaned applies to the blobs of deleted manifests that no publisher has used since. Their upload is known to be complete, so
	// they need not wait for [registry.MinGrace].
	orphaned time.Time
}

// recordOrphans notes the blobs of the manifest that r deletes. The collector still spares those that another manifest references.
// Servers that share a bucket cannot see each other's notes, and take none.
func (s *blobStore) recordOrphans(ctx context.Context, r *http.Request) {
	if r.Method != http.MethodDelete || endpointKind(r) != "manifests" || s.shared != nil {
		return
	}
	match := digestPathPattern.FindStringSubmatch(r.URL.Path)
	if match == nil {
		return
	}
	if info, err := s.driver.Stat(ctx, blobPath(match[1])); err != nil || info.Size() > registry.MaxDocument {
		return
	}
	manifest, err := s.driver.GetContent(ctx, blobPath(match[1]))
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, digest := range append(registry.Named(manifest), match[1]) {
		s.orphaned[digest] = time.Now()
	}
}

// isOldOrphan reports whether a blob that was last used at the given time may be collected early. The caller must hold s.mu.
func (s *blobStore) isOldOrphan(digest string, used, cutoff time.Time) bool {
	return used.Before(s.orphaned[digest]) && used.Before(cutoff)
}

// expireOrphans forgets the blobs that any collection may now remove.
func (s *blobStore) expireOrphans() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for digest, at := range s.orphaned {
		if time.Since(at) > registry.MinGrace {
			delete(s.orphaned, digest)
		}
	}
}
