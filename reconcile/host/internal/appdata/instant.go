package appdata

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// idleTime is how long files must have been unchanged for a backup to try without a copy and a pause.
	idleTime = time.Minute
	// Before the pause, passes are repeated until one is quick, because each leaves less to the next.
	maxLivePasses = 3
	quickPass     = 250 * time.Millisecond
)

var errOtherWriter = errors.New("a process outside the module's containers writes to the files")

// fileSet holds the volumes and paths that a command saves from one instant.
type fileSet struct {
	*task
	parts []api.BackupPart
	paths []string // of the parts
	// databases lists, by path, all that is saved of the parts with [api.BackupPart.DatabasesOnly].
	databases map[string][]string
	paused    time.Duration
}

func (s *fileSet) add(part api.BackupPart, path string) {
	s.parts = append(s.parts, part)
	s.paths = append(s.paths, path)
}

func (s *fileSet) trees() (trees []mirror.Tree) {
	for _, path := range s.paths {
		trees = append(trees, mirror.Tree{Root: path, Only: withJournals(s.databases[path])})
	}
	return trees
}

// save sets the parts' snapshots. If they cannot be from one instant, it saves the live files, and marks the parts.
func (s *fileSet) save(ctx context.Context) error {
	if len(s.parts) == 0 {
		return nil
	}
	defer s.removeCopies()
	if s.PauseSeconds <= 0 {
		return s.saveLive(ctx, api.LivePauseOff)
	}
	survey, err := mirror.TakeSurvey(ctx, s.trees()...)
	if err != nil {
		return err
	}
	idle := !survey.Mapped && time.Since(survey.Changed) > idleTime
	if idle || s.Machine.CheckNotRunning(ctx, s.Module) == nil {
		if unchanged, err := s.uploadInPlace(ctx, survey); err != nil {
			return err
		} else if unchanged {
			return nil
		}
	}
	copies, err := s.copyInstant(ctx)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		return s.upload(ctx, s.Node, copies)
	}
	s.removeCopies()
	if s.Log != nil {
		s.Log.Warn("failed to copy the files at one instant; backing them up in place", "module", s.Module, "error", err)
	}
	return s.saveLive(ctx, LiveCause(err))
}

// LiveCause classifies the failure of a copy during a pause.
func LiveCause(err error) api.LiveCause {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return api.LivePauseExpired
	case errors.Is(err, mirror.ErrNoSpace):
		return api.LiveNoSpace
	case errors.Is(err, errOtherWriter):
		return api.LiveOtherWriter
	}
	return api.LiveCopyFailed
}

// saveLive marks the parts only if something was written during the upload.
func (s *fileSet) saveLive(ctx context.Context, cause api.LiveCause) error {
	before, err := mirror.TakeSurvey(ctx, s.trees()...)
	if err != nil {
		return err
	}
	unchanged, err := s.uploadInPlace(ctx, before)
	if !unchanged {
		for i := range s.parts {
			s.parts[i].Live = cause
		}
	}
	return err
}

func (s *fileSet) uploadInPlace(ctx context.Context, before mirror.Survey) (unchanged bool, err error) {
	host := s.Node
	if before.Mapped { // restic skips a file whose times are as in the host's last snapshot, so this one must never be that snapshot
		host += "." + s.Run
	}
	paths, err := s.copySelected(ctx)
	if err != nil {
		return false, err
	}
	if err := s.upload(ctx, host, paths); err != nil {
		return false, err
	}
	after, err := mirror.TakeSurvey(ctx, s.trees()...)
	return after.UnchangedSince(before), err
}

// copySelected returns the paths of the parts, with a copy in place of each that is saved only in part.
func (s *fileSet) copySelected(ctx context.Context) ([]string, error) {
	paths := slices.Clone(s.paths)
	for i, tree := range s.trees() {
		if len(tree.Only) == 0 {
			continue
		}
		m, err := mirror.New(ctx, tree, s.copyDirectory(tree.Root))
		if err != nil {
			return nil, err
		}
		if err := m.Update(ctx); err != nil {
			return nil, err
		}
		if paths[i], err = m.Assemble(); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

func (s *fileSet) upload(ctx context.Context, host string, paths []string) error {
	labels := s.labels()
	labels.Host = host
	for i, path := range paths {
		summary, err := s.store.BackUpPath(ctx, labels, path)
		if err != nil {
			return fmt.Errorf("%s: %w", s.parts[i], err)
		}
		s.parts[i].Snapshot, s.parts[i].Bytes = summary.Snapshot, summary.Bytes
	}
	return nil
}

// copyInstant copies the files while the module runs, and completes the copies while it is paused. It returns their paths.
func (s *fileSet) copyInstant(ctx context.Context) (copies []string, err error) {
	mirrors := make([]*mirror.Mirror, len(s.paths))
	for i, tree := range s.trees() {
		if mirrors[i], err = mirror.New(ctx, tree, s.copyDirectory(tree.Root)); err != nil {
			return nil, err
		}
		if err := mirrors[i].Update(ctx); err != nil { // before the next one checks the free space
			return nil, err
		}
	}
	for range maxLivePasses {
		started := time.Now()
		for _, m := range mirrors {
			if err := m.Update(ctx); err != nil {
				return nil, err
			}
		}
		if time.Since(started) < quickPass {
			break
		}
	}
	if err := s.finishPaused(ctx, mirrors); err != nil {
		return nil, err
	}
	copies = make([]string, len(mirrors))
	for i, m := range mirrors {
		if copies[i], err = m.Assemble(); err != nil {
			return nil, err
		}
	}
	return copies, nil
}

func (s *fileSet) finishPaused(ctx context.Context, mirrors []*mirror.Mirror) error {
	if s.Machine.RunsService(s.Module) { // it is not paused, and no time shows its writes to a mapped file
		if survey, err := mirror.TakeSurvey(ctx, s.trees()...); err != nil {
			return err
		} else if survey.Mapped {
			return errOtherWriter
		}
	}
	var started time.Time
	err := s.Machine.WhilePaused(ctx, s.Module, time.Duration(s.PauseSeconds)*time.Second, func(ctx context.Context) error {
		started = time.Now()
		for _, m := range mirrors {
			if unchanged, err := m.Finish(ctx, started); err != nil {
				return err
			} else if !unchanged {
				return errOtherWriter
			}
		}
		return nil
	})
	if !started.IsZero() {
		s.paused = time.Since(started)
	}
	return err
}

// copyDirectory prefers the directory that the host empties when it starts. Elsewhere, the next copy replaces what a crash has left.
func (s *fileSet) copyDirectory(path string) string {
	parent := filepath.Dir(path)
	if mirror.SameFileSystem(parent, s.StateDir) {
		parent = s.StagingDir
	}
	return filepath.Join(parent, fmt.Sprintf(".mesh-backup-%s-%.6x", commandSlot(s.Module, s.Routine), sha256.Sum256([]byte(path))))
}

func (s *fileSet) removeCopies() {
	for _, path := range s.paths {
		if err := os.RemoveAll(s.copyDirectory(path)); err != nil && s.Log != nil {
			s.Log.Warn("failed to delete the copy for a backup", "module", s.Module, "error", err)
		}
	}
}
