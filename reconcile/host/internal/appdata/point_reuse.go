package appdata

import (
	"cmp"
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// minReusableBytes is the size below which a part is not worth the two further calls of restic.
const minReusableBytes = 1 << 20

// listReusable returns the names of the saved parts that a later point can share.
func listReusable(parts []api.BackupPart) (names []string) {
	for _, part := range parts {
		if part.Kind != api.PartDatabase && part.Bytes >= minReusableBytes {
			names = append(names, part.String())
		}
	}
	return names
}

// findBasePoint returns the module's point of a deploy that has the most of these parts, and among those the newest. The newest alone
// would not do, because the point of a release job omits the application's uploads.
func findBasePoint(points []localPoint, module string, parts []command.BackupPart) (base localPoint, found bool) {
	countCommon := func(p localPoint) (count int) {
		for _, part := range parts {
			if slices.Contains(p.Reusable, part.String()) {
				count++
			}
		}
		return count
	}
	points = slices.DeleteFunc(points, func(p localPoint) bool { return p.module != module || countCommon(p) == 0 })
	if len(points) == 0 {
		return base, false
	}
	return slices.MaxFunc(points, func(a, b localPoint) int {
		return cmp.Or(cmp.Compare(countCommon(a), countCommon(b)), a.time.Compare(b.time))
	}), true
}

// savePartsOnBase starts the point's repository with links to an earlier point's files, so that restic adds only what has changed.
// It then removes what only that point needs. Neither step is required for a complete point.
func (t *task) savePartsOnBase(ctx context.Context) (command.BackupOut, error) {
	base, found := findBasePoint(t.listEvictable(), t.backupOwner(), t.Parts)
	if !found || exists(t.store.Location) { // a repeated command must not replace the snapshots that the first has returned
		return t.saveParts(ctx)
	}
	source := backupstore.Open(backupstore.Target{Location: t.pointDirectory(base.module, base.id)}, base.module, "", "")
	inherited, err := t.store.LinkFrom(ctx, source.Location)
	if err != nil {
		t.warn("failed to reuse the files of an earlier restore point", err)
		return t.saveParts(ctx)
	}
	out, err := t.saveParts(ctx)
	if err != nil {
		return out, err
	}
	if err := t.store.Forget(ctx, inherited); err != nil {
		t.warn("failed to remove an earlier restore point's files from a new one", err)
	}
	return out, nil
}

func (t *task) warn(message string, err error) {
	if t.Log != nil {
		t.Log.Warn(message, "module", t.Module, "error", err)
	}
}
