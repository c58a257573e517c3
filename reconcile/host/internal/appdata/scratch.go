package appdata

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	// scratchRecords, in the host's state, has a [scratchRecord] for each copy of a backup that a stream has loaded.
	scratchRecords = "scratch"
	scratchPrefix  = "past_"
	// maxScratchDatabases leaves a server's memory and connections to the modules.
	maxScratchDatabases  = 4
	scratchRetryInterval = 30 * time.Second
)

// scratchRecord describes a copy to delete. It is written first, so a host that is killed leaves nothing unrecorded.
type scratchRecord struct {
	Directory string              `json:"directory,omitempty"`
	Database  *command.BackupPart `json:"database,omitempty"`
}

// scratchSet tracks the copies that open streams use. The zero value is ready for use.
type scratchSet struct {
	mu   sync.Mutex
	open map[string]scratchRecord
}

func (s *scratchSet) add(id string, record scratchRecord) (fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var databases int
	for _, other := range s.open {
		if other.Database != nil {
			databases++
		}
	}
	if record.Database != nil && databases >= maxScratchDatabases {
		return false
	}
	if s.open == nil {
		s.open = map[string]scratchRecord{}
	}
	s.open[id] = record
	return true
}

func (s *scratchSet) remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
}

func (s *scratchSet) has(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.open[id]
	return found
}

func newScratchID() string { return scratchPrefix + strings.ToLower(rand.Text()[:10]) }

// claimScratch records a copy before it exists. release deletes it, or else leaves that to [Runner.RemoveAbandonedScratch].
func (r *Runner) claimScratch(ctx context.Context, id string, record scratchRecord) (release func(), _ error) {
	if !r.scratch.add(id, record) {
		return nil, command.Refuse(command.Refused, "%s already has %d backups of databases open, which is the limit; close one", r.Node, maxScratchDatabases)
	}
	if err := r.writeScratchRecord(id, record); err != nil {
		r.scratch.remove(id)
		return nil, fmt.Errorf("record the scratch space: %w", err)
	}
	return func() {
		defer r.scratch.remove(id)
		r.warnOfScratch(r.removeScratch(context.WithoutCancel(ctx), id))
	}, nil
}

func (r *Runner) writeScratchRecord(id string, record scratchRecord) error {
	dir := filepath.Join(r.StateDir, scratchRecords)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return files.WriteJSON(filepath.Join(dir, id), record)
}

func (r *Runner) removeScratch(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, scratchCleanupTimeout)
	defer cancel()
	name := filepath.Join(r.StateDir, scratchRecords, id)
	var record scratchRecord
	err := files.ReadJSON(name, &record)
	switch {
	case errors.Is(err, fs.ErrNotExist): // its stream has just ended
		return nil
	case err != nil:
	case record.Database != nil:
		err = (&task{Runner: r}).dropScratchDatabase(ctx, *record.Database, id)
	default:
		err = os.RemoveAll(record.Directory)
	}
	if err != nil {
		return fmt.Errorf("delete %s: %w", id, err)
	}
	return os.RemoveAll(name)
}

func (r *Runner) warnOfScratch(err error) {
	isWaiting := command.ReasonOf(err) == command.NotRunning // for a stopped server
	if err != nil && !isWaiting && r.Log != nil {
		r.Log.Warn("failed to delete the scratch copy of a backup; retrying later", "error", err)
	}
}

// RemoveAbandonedScratch deletes the copies of backups that no stream uses, until ctx is done. They remain after the host was
// killed, or if their server was down when the stream ended.
func (r *Runner) RemoveAbandonedScratch(ctx context.Context) {
	for {
		r.warnOfScratch(r.removeUnusedScratch(ctx))
		if !backoff.Sleep(ctx, scratchRetryInterval) {
			return
		}
	}
}

func (r *Runner) removeUnusedScratch(ctx context.Context) (failures error) {
	records, _ := os.ReadDir(filepath.Join(r.StateDir, scratchRecords)) // most nodes have none
	for _, record := range records {
		if id := record.Name(); strings.HasPrefix(id, scratchPrefix) && namePattern.MatchString(id) && !r.scratch.has(id) {
			failures = errors.Join(failures, r.removeScratch(ctx, id))
		}
	}
	return failures
}
