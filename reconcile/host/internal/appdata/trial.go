package appdata

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// loadFactor estimates the size of a loaded dump, with its indexes and log.
	loadFactor = 3
	// checkedPercent is how much of the mesh's repository a trial reads, which also covers its older backups.
	checkedPercent = 10
	// scratchCleanupTimeout limits the deletion of a scratch database, which also follows an interruption.
	scratchCleanupTimeout = time.Minute
)

// errNotChecked marks a problem of the node, which says nothing about the backup.
var errNotChecked = errors.New("not checked")

// tryParts restores one part at a time, so the node needs room only for the largest.
func (t *task) tryParts(ctx context.Context) (out command.TrialOut, _ error) {
	id := fmt.Sprintf("trial_%.5x", sha256.Sum256([]byte(t.Module))) // constant, so that a trial deletes the remains of a killed one
	judge := func(subject string, err error) {
		switch problem := fmt.Sprintf("%s on %s: %v", subject, t.Node, err); {
		case err == nil, ctx.Err() != nil:
		case errors.Is(err, mirror.ErrNoSpace), errors.Is(err, restic.ErrFull), errors.Is(err, restic.ErrNotInstalled), errors.Is(err, errNotChecked),
			errors.Is(err, restic.ErrStalled), command.ReasonOf(err) == command.NotRunning, t.isTargetUnavailable(ctx):
			out.Skipped = append(out.Skipped, problem)
		default:
			out.Failed = append(out.Failed, problem)
		}
	}
	for _, part := range t.Parts {
		switch part.Kind {
		case api.PartDatabase:
			judge(part.String(), t.tryDatabases(ctx, part, id))
		case api.PartMesh:
			judge(part.String(), meshCopier{t, part.BackupPart}.readBack(ctx))
		default:
			judge(part.String(), t.tryFiles(ctx, part, id))
		}
		if ctx.Err() != nil {
			return out, context.Cause(ctx)
		}
	}
	if len(t.Parts) > 0 && t.Parts[0].Kind == api.PartMesh {
		judge("the repository", t.store.Check(ctx, checkedPercent))
	}
	return out, context.Cause(ctx)
}

// isTargetUnavailable reports whether the node cannot reach the target, or is refused by it.
func (t *task) isTargetUnavailable(ctx context.Context) bool {
	if t.store.Probe == nil {
		return false
	}
	err := t.store.Probe(ctx)
	return err != nil && !errors.Is(err, restic.ErrNoRepository)
}

// scratchDirectory chooses a place for a part's files. That is beside its present data, if another file system has more room there.
func (t *task) scratchDirectory(ctx context.Context, part command.BackupPart, id string) string {
	if live, _ := (fileCopier{task: t, part: part}).locate(ctx, false); live != "" { // the module may no longer have the part
		if parent := filepath.Dir(live); !mirror.SameFileSystem(parent, t.StateDir) && files.FreeSpace(parent) > files.FreeSpace(t.StateDir) {
			return filepath.Join(parent, ".mesh-"+id)
		}
	}
	return filepath.Join(t.StagingDir, id)
}

func (t *task) tryFiles(ctx context.Context, part command.BackupPart, id string) error {
	scratch := t.scratchDirectory(ctx, part, id)
	if err := errors.Join(os.RemoveAll(scratch), os.MkdirAll(scratch, 0o700)); err != nil {
		return fmt.Errorf("%w: %w", errNotChecked, err)
	}
	defer os.RemoveAll(scratch)
	return whileSpaceLasts(ctx, scratch, part.Bytes, func(ctx context.Context) error {
		restored := filepath.Join(scratch, "restored")
		if err := t.store.Restore(ctx, part.Snapshot, restored); err != nil {
			return err
		}
		notes, err := checkSQLiteFiles(ctx, restored, filepath.Join(scratch, "sqlite"))
		t.notes = append(t.notes, notes...)
		return err
	})
}

func (t *task) tryDatabase(ctx context.Context, part command.BackupPart, id string) error {
	database := databaseCopier{task: t, part: part.BackupPart, id: id}
	load := database.stage
	if tool := (toolCopier{database, part.Tool}); part.Tool != "" {
		load = func(ctx context.Context) error {
			return tool.pipeDump(ctx, true, part.Tool, databasetool.Try, part.Name, tool.restoreID())
		}
	}
	if err := t.dropScratchDatabase(ctx, part, id); err != nil {
		return fmt.Errorf("%w: %w", errNotChecked, err)
	}
	err := t.whileLoadFits(ctx, part, load)
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), scratchCleanupTimeout)
	defer cancel()
	if removeErr := t.dropScratchDatabase(cleanup, part, id); removeErr != nil { // the server has failed, which explains a failed load too
		return fmt.Errorf("%w: delete the scratch database: %w", errNotChecked, removeErr)
	}
	return err
}

// whileLoadFits is [whileSpaceLasts] for the load of a dump.
func (t *task) whileLoadFits(ctx context.Context, part command.BackupPart, load func(context.Context) error) error {
	return whileSpaceLasts(ctx, t.providerDirectory(part.Provider), loadFactor*part.Bytes, load)
}

// dropScratchDatabase deletes the copy that has been loaded under an ID, if there is one.
func (t *task) dropScratchDatabase(ctx context.Context, part command.BackupPart, id string) error {
	database := databaseCopier{task: t, part: part.BackupPart, id: id}
	if part.Tool == "" {
		return database.administer(ctx, dropRestoredSQL)
	}
	tool := toolCopier{database, part.Tool}
	return tool.exec(ctx, nil, io.Discard, part.Tool, databasetool.Revert, part.Name, tool.restoreID())
}

// providerDirectory returns a provider's directory named data, or else the one with the least free space.
func (t *task) providerDirectory(provider string) string {
	fullest := t.StateDir
	for _, dir := range t.Machine.PathsByModule()[provider] {
		if filepath.Base(dir) == "data" {
			return dir
		}
		if files.TotalSpace(dir) > 0 && files.FreeSpace(dir) < files.FreeSpace(fullest) {
			fullest = dir
		}
	}
	return fullest
}
