package catalogue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/upload"
)

// ReadSnapshot returns a reader of a stored archive, which loads one part at a time. It ends at the first missing part.
func ReadSnapshot(ctx context.Context, q rowQueryer, module, digest string) io.Reader {
	return &partReader{load: func(position int) (data []byte, err error) {
		err = q.QueryRow(ctx, `SELECT data FROM catalogue.snapshot_parts WHERE (module, digest, position) = ($1, $2, $3)`, module, digest, position).Scan(&data)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil, io.EOF
		}
		return data, err
	}}
}

type partReader struct {
	load func(position int) ([]byte, error)
	next int
	part bytes.Reader
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	for r.part.Len() == 0 {
		data, err := r.load(r.next)
		if err != nil {
			return 0, err
		}
		r.part.Reset(data)
		r.next++
	}
	return r.part.Read(p)
}

// snapshotCache holds the repositories that have been created from snapshots, as MODULE.git in one directory.
type snapshotCache struct {
	mu      sync.Mutex
	written map[string]string // by module: identifies the row that its repository was created from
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
	var digest string
	var commit upload.Commit
	err := s.pool.QueryRow(ctx, `SELECT digest, origin, stored_by, stored_at FROM catalogue.snapshots WHERE module = $1`, module).
		Scan(&digest, &commit.Origin, &commit.By, &commit.Time)
	version := fmt.Sprint(digest, commit.Time.UnixNano())
	if errors.Is(err, pgx.ErrNoRows) || s.snapshots.written[module] == version {
		return nil
	}
	if err != nil {
		return err
	}
	dir := filepath.Join(root, module+".git")
	delete(s.snapshots.written, module)
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := commit.WriteRepository(dir, ReadSnapshot(ctx, s.pool, module, digest)); err != nil {
		return err
	}
	s.snapshots.written[module] = version
	return nil
}

// deleteStaleSnapshots deletes the repositories of removed snapshots. The caller holds s.snapshots.mu.
func (s *Service) deleteStaleSnapshots(ctx context.Context, root string) error {
	if s.snapshots.written == nil { // an earlier process may have left any
		s.snapshots.written = map[string]string{}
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
