package host

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// holdUnusedVolumes protects the volumes of stopped and unassigned modules from `docker volume prune`. released has the
// paths of the volumes that are known to have no holder. The others are checked each time, because `docker container prune` deletes holders.
func (vs *volumeStore) holdUnusedVolumes(ctx context.Context, released map[string]bool) error {
	vs.node.mu.Lock()
	due := slices.DeleteFunc(slices.Clone(vs.node.volumes), func(v schema.Volume) bool { return v.InUse && released[v.Path] })
	vs.node.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	vs.locks.volumes.Lock() // the engine would recreate a volume that a command has just deleted
	defer vs.locks.volumes.Unlock()
	volumes, err := vs.listVolumes(ctx, nil)
	if err != nil {
		return err
	}
	for engineName, v := range volumes {
		switch i := slices.IndexFunc(due, func(other schema.Volume) bool { return other.Path == v.Path }); {
		case i < 0:
		case due[i].InUse:
			released[v.Path] = vs.engine.ReleaseVolume(ctx, engineName) == nil
		default:
			delete(released, v.Path)
			err = errors.Join(err, vs.engine.HoldVolume(ctx, engineName))
		}
	}
	return err
}

func (vs *volumeStore) releaseAllVolumes(ctx context.Context) error {
	volumes, err := vs.listVolumes(ctx, nil)
	if err != nil {
		return err
	}
	for engineName := range volumes {
		err = errors.Join(err, vs.engine.ReleaseVolume(ctx, engineName))
	}
	return err
}
