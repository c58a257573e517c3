package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
)

// Volume describes a Docker or Podman volume.
type Volume struct {
	Name   string
	Path   string // directory that holds the volume's data, on the engine's machine
	Labels map[string]string
}

// Carries reports whether the volume has all of the labels.
func (v Volume) Carries(labels map[string]string) bool { return matchesLabels(v.Labels, labels) }

// Volumes returns all of the engine's volumes, including those that Mesh did not create.
func (e *Engine) Volumes(ctx context.Context) ([]Volume, error) {
	found, err := engineread.List(ctx, e.cli.VolumeList, client.VolumeListOptions{})
	if err != nil {
		return nil, wrapEngineError("list", "volumes", err)
	}
	volumes := make([]Volume, len(found.Items))
	for i, v := range found.Items {
		volumes[i] = Volume{Name: v.Name, Path: v.Mountpoint, Labels: v.Labels}
		if v.Options["o"] == "bind" { // its mount point is empty unless a container runs
			volumes[i].Path = v.Options["device"]
		}
	}
	return volumes, nil
}

// EnsureVolume creates a volume with the given labels. If the volume already exists without those labels, it
// returns an error.
func (e *Engine) EnsureVolume(ctx context.Context, name string, labels map[string]string) error {
	return e.ensureVolume(ctx, name, labels, nil)
}

// EnsureBoundVolume is like [Engine.EnsureVolume] for a volume whose data is in dir. Removing it leaves dir as it is.
func (e *Engine) EnsureBoundVolume(ctx context.Context, name, dir string, labels map[string]string) error {
	return e.ensureVolume(ctx, name, labels, map[string]string{"type": "none", "o": "bind", "device": dir})
}

func (e *Engine) ensureVolume(ctx context.Context, name string, labels, options map[string]string) error {
	found, err := e.cli.VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	if err == nil && !matchesLabels(found.Volume.Labels, labels) {
		return fmt.Errorf("volume %s exists and was not created by this mesh's host; save its data and remove it, or use another volume name", name)
	}
	if err = wrapEngineError("inspect volume", name, err); !errors.Is(err, ErrNotFound) {
		return err
	}
	_, err = e.cli.VolumeCreate(ctx, client.VolumeCreateOptions{Name: name, Labels: labels, DriverOpts: options})
	return wrapEngineError("create volume", name, err)
}

// RemoveVolume deletes a volume and its data. The engine refuses while a container mounts it.
func (e *Engine) RemoveVolume(ctx context.Context, name string) error {
	_, err := e.cli.VolumeRemove(ctx, name, client.VolumeRemoveOptions{})
	return wrapEngineError("remove volume", name, err)
}
