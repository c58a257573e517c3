package appdata

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	// pointsDirectory, in the host's state, has a directory MODULE.ID for each restore point. Each is a backup target of its own,
	// so deleting a point needs neither restic nor free space. Points share unchanged files through hard links.
	pointsDirectory = "restore-points"
	// pointGrace lets a restore finish that has started just before its point expires.
	pointGrace        = 6 * time.Hour
	spacePollInterval = 100 * time.Millisecond
)

// runOnPoint saves parts to a restore point on this node, or stages them from one.
func (t *task) runOnPoint(ctx context.Context, kind string) (out command.BackupOut, err error) {
	if !namePattern.MatchString(t.Point) {
		return out, command.Refuse(command.Malformed, "invalid restore point %q", t.Point)
	}
	dir := t.pointDirectory(t.backupOwner(), t.Point)
	// A point needs no secret: only root can read it, and the same data is on the node in plain text.
	t.store = backupstore.Open(backupstore.Target{Location: dir}, t.backupOwner(), restic.PublicPassword, "")
	switch kind {
	case command.BackupSave.Name:
		out, err = t.saveAndEvict(ctx, dir)
		if err != nil || !t.Routine {
			return out, err
		}
		// The release continues next. Its migration would wait for the locks of an export, and every query behind the migration.
		return out, t.exports.wait(ctx, t.Module)
	case command.RestoreStage.Name:
		if !exists(dir) {
			return out, fmt.Errorf("restore point %s is not on %s; choose a backup from mesh backup ls %s", t.Point, t.Node, t.Module)
		}
		return out, t.forEachPart(ctx, copier.stage)
	}
	return out, command.Refuse(command.Malformed, "%s does not apply to a restore point", kind)
}

// savePoint watches the free space, because the size of a compressed dump is not known beforehand.
func (t *task) savePoint(ctx context.Context, dir string) (out command.BackupOut, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return out, err
	}
	err = whileSpaceLasts(ctx, dir, 0, func(ctx context.Context) (err error) {
		out, err = t.savePartsOnBase(ctx)
		return err
	})
	if err != nil {
		return out, errors.Join(err, os.RemoveAll(dir))
	}
	return out, nil
}

// ExpirePoints deletes the restore points that the controller no longer lists. It needs no command, so a point also expires
// if the mesh has forgotten it.
func ExpirePoints(stateDir string, now time.Time) (failures error) {
	dir := filepath.Join(stateDir, pointsDirectory)
	points, _ := os.ReadDir(dir) // most nodes have none
	for _, point := range points {
		if info, err := point.Info(); err == nil && now.Sub(info.ModTime()) > command.RestorePointLifetime+pointGrace {
			failures = errors.Join(failures, os.RemoveAll(filepath.Join(dir, point.Name())))
		}
	}
	return failures
}
