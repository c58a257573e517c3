package repair

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/host"
)

// repairDisk makes room on a full disk. It must precede every write. The note is empty if the disk had room.
func (r *repairer) repairDisk(ctx context.Context) (note string, err error) {
	return host.FreeDisk(ctx, r.Layout().Host())
}
