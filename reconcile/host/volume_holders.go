package host

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// holdUnusedVolumes protects the volumes of stopped and unassigned modules from `docker volume prune`.
func (h *Host) holdUnusedVolumes(ctx context.Context) error {
	h.mu.Lock()
	unused := slices.DeleteFunc(slices.Clone(h.volumes), func(v schema.Volume) bool { return v.InUse })
	h.mu.Unlock()
	if len(unused) == 0 {
		return nil
	}
	done, err := h.lockMachine(ctx) // the engine would recreate a volume that a command has just deleted
	if err != nil {
		return err
	}
	defer done()
	volumes, err := h.listVolumes(ctx, nil)
	for engineName, v := range volumes {
		if slices.ContainsFunc(unused, func(other schema.Volume) bool { return other.Path == v.Path }) {
			err = errors.Join(err, h.engine.HoldVolume(ctx, engineName))
		}
	}
	return err
}

func (h *Host) releaseAllVolumes(ctx context.Context) error {
	volumes, err := h.listVolumes(ctx, nil)
	for engineName := range volumes {
		err = errors.Join(err, h.engine.ReleaseVolume(ctx, engineName))
	}
	return err
}
