package catalogue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/git/upload"
)

// ReadSnapshot returns a reader of a stored archive, which loads one part at a time. It ends at the first missing part.
func ReadSnapshot(ctx context.Context, q rowQueryer, module, digest string) io.Reader {
	return upload.Join(func(position int) (data []byte, err error) {
		err = q.QueryRow(ctx, `SELECT data FROM catalogue.snapshot_parts WHERE (module, digest, position) = ($1, $2, $3)`, module, digest, position).Scan(&data)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil, io.EOF
		}
		return data, err
	})
}

// snapshotCache holds the repositories that have been created from snapshots, as MODULE.git in one directory.
type snapshotCache struct {
	mu      sync.Mutex
	written map[string]map[string]bool // by module: the snapshots that its repository has, by [storedSnapshot.key]
}

func (s *Service) snapshotRoot() string { return filepath.Join(s.config.Source.Dir, "snapshots") }

// pruneSnapshots deletes the repositories of removed snapshots, unless a request is doing so.
func (s *Service) pruneSnapshots(ctx context.Context) {
	if !s.snapshots.mu.TryLock() {
		return
	}
	defer s.snapshots.mu.Unlock()
	if len(s.snapshots.written) == 0 {
		return
	}
	if err := s.deleteStaleSnapshots(ctx, s.snapshotRoot()); err != nil {
		s.log.Warn("failed to delete the repositories of removed snapshots", "error", err)
	}
}

// ServeSnapshot responds to a git request below [upload.PathPrefix]. The caller has checked the client's token.
func (s *Service) ServeSnapshot(w http.ResponseWriter, r *http.Request) {
	root, module := s.snapshotRoot(), upload.ModuleOf(r.URL.Path)
	rest := strings.TrimPrefix(r.URL.Path, upload.PathPrefix+module+".git")
	if rest != "/info/refs" && rest != "/git-upload-pack" { // any other path could lead to another module's repository
		http.NotFound(w, r)
		return
	}
	if err := s.refreshSnapshots(r.Context(), root, module); err != nil {
		s.log.Error("failed to create the repository of a snapshot", "module", module, "error", err)
		http.Error(w, "cannot serve the snapshot; see mesh logs catalogue", http.StatusInternalServerError)
		return
	}
	http.StripPrefix(strings.TrimSuffix(upload.PathPrefix, "/"), &gitserve.Handler{Root: root, Log: s.log}).ServeHTTP(w, r)
}

// refreshSnapshots brings a module's repository up to date, and deletes those whose snapshot is gone.
func (s *Service) refreshSnapshots(ctx context.Context, root, module string) error {
	s.snapshots.mu.Lock()
	defer s.snapshots.mu.Unlock()
	if err := s.deleteStaleSnapshots(ctx, root); err != nil {
		return err
	}
	stored, err := s.listStoredSnapshots(ctx, module)
	if err != nil {
		return err
	}
	if len(stored) == 0 {
		return nil
	}
	dir, written := filepath.Join(root, module+".git"), s.snapshots.written[module]
	// Only an upload may remove branches, because a fetch asks in its second request for those that its first was offered.
	hasUpload := slices.ContainsFunc(stored, func(s storedSnapshot) bool { return !written[s.key()] })
	if written == nil || (hasUpload && len(written) >= len(stored)+maxExpiredSnapshots) {
		written = map[string]bool{}
		s.snapshots.written[module] = written
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	for _, snapshot := range stored {
		if !written[snapshot.key()] {
			if err := snapshot.WriteRepository(dir, snapshot.branch(), ReadSnapshot(ctx, s.pool, module, snapshot.digest)); err != nil {
				return err
			}
			written[snapshot.key()] = true
		}
		if snapshot.isNewest && snapshot.hash != "" {
			if err := upload.SetBranch(dir, "main", snapshot.hash); err != nil {
				return err
			}
		}
	}
	return nil
}

// maxExpiredSnapshots is how many snapshots a repository may still have after their archives were deleted. It is then recreated.
const maxExpiredSnapshots = 10

// storedSnapshot is a snapshot whose archive is in the database.
type storedSnapshot struct {
	upload.Commit
	digest   string
	hash     string // empty if a controller of an earlier release stored it, in which case it is the newest
	isNewest bool
}

func (s storedSnapshot) key() string { return fmt.Sprint(s.hash, s.digest, s.Time.UnixNano()) }

// branch names the branch through which a build can fetch the commit after later uploads.
func (s storedSnapshot) branch() string {
	if s.hash == "" {
		return "main"
	}
	return "snapshot-" + s.hash
}

func (s *Service) listStoredSnapshots(ctx context.Context, module string) ([]storedSnapshot, error) {
	rows, err := s.pool.Query(ctx, `
SELECT digest, origin, stored_by, stored_at, coalesce(v.commit, ''), newest.module IS NOT NULL
FROM (SELECT module, digest, origin, stored_by, stored_at FROM catalogue.snapshots WHERE module = $1) newest
FULL JOIN (SELECT commit, digest, origin, stored_by, stored_at FROM catalogue.snapshot_versions WHERE module = $1 AND retained) v
  USING (digest, origin, stored_by, stored_at)`, module)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots of %s: %w", module, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (s storedSnapshot, err error) {
		err = row.Scan(&s.digest, &s.Origin, &s.By, &s.Time, &s.hash, &s.isNewest)
		return s, err
	})
}

// deleteStaleSnapshots deletes the repositories of removed snapshots. The caller holds s.snapshots.mu.
func (s *Service) deleteStaleSnapshots(ctx context.Context, root string) error {
	if s.snapshots.written == nil { // an earlier process may have left any
		s.snapshots.written = map[string]map[string]bool{}
		return os.RemoveAll(root)
	}
	var stored map[string]bool
	if err := s.pool.QueryRow(ctx, `SELECT jsonb_object_agg(module, true) FROM catalogue.snapshots`).Scan(&stored); err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	for module := range s.snapshots.written {
		if !stored[module] {
			if err := os.RemoveAll(filepath.Join(root, module+".git")); err != nil {
				return err
			}
			delete(s.snapshots.written, module)
		}
	}
	return nil
}
