package engine

import (
	"context"

	"github.com/moby/moby/client"
)

// DataDirectory returns the directory that holds the engine's containers and volumes, on the engine's machine.
func (e *Engine) DataDirectory(ctx context.Context) (string, error) {
	found, err := e.cli.Info(ctx, client.InfoOptions{})
	return found.Info.DockerRootDir, wrapEngineError("inspect", "the engine", err)
}

// LayerDirectory returns the directory of a container's writable layer, or "" if this process cannot read it.
func (e *Engine) LayerDirectory(ctx context.Context, id string) (string, error) {
	found, err := e.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return "", wrapEngineError("inspect container", id, err)
	}
	return e.findOverlay(ctx, found.Container).upper, nil
}
