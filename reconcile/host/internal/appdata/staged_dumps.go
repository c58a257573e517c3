package appdata

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// stagedDumpsDirectory holds a module's dumps until the end of its next command, which normally uploads them.
func (t *task) stagedDumpsDirectory() string { return filepath.Join(t.StagingDir, "dumps-"+t.Module) }

// stageDumps writes the dumps to the node's disk, so that they hold their tables' locks for a time that does not depend on the target.
func (t *task) stageDumps(ctx context.Context) (command.BackupOut, error) {
	dir := t.stagedDumpsDirectory()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return command.BackupOut{}, err
	}
	var out command.BackupOut
	err := whileSpaceLasts(ctx, dir, 0, func(ctx context.Context) error {
		return t.forEachPart(ctx, func(c copier, ctx context.Context) error { //nolint:revive // has the signature of copier's methods
			part, err := c.save(ctx)
			out.Parts = append(out.Parts, part)
			return err
		})
	})
	if errors.Is(err, mirror.ErrNoSpace) { // the next command dumps straight to the target
		return command.BackupOut{}, os.RemoveAll(dir)
	}
	if err != nil {
		return command.BackupOut{}, errors.Join(err, os.RemoveAll(dir))
	}
	return out, nil
}

// uploadDumps replaces the staged dumps of a database and its extra ones with snapshots at the target.
func (t *task) uploadDumps(ctx context.Context, part api.BackupPart) (api.BackupPart, error) {
	part.Extras = slices.Clone(part.Extras)
	snapshots := []*string{&part.Snapshot}
	for i := range part.Extras {
		snapshots = append(snapshots, &part.Extras[i].Snapshot)
	}
	for _, snapshot := range snapshots {
		dump := api.BackupPart{Kind: part.Kind, Snapshot: *snapshot}
		uploaded, err := t.saveStream(ctx, dump, func(ctx context.Context, w io.Writer) error { return t.copyDump(ctx, dump, w) })
		if err != nil {
			return api.BackupPart{}, err
		}
		*snapshot = uploaded.Snapshot
	}
	return part, nil
}
