package localnode

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// StopModules stops the host, and then the containers of some modules. The host's next start starts them again.
func (h Host) StopModules(ctx context.Context, modules ...string) error {
	config, err := host.LoadConfig(h.Layout.Host().ConfigFile())
	if err != nil {
		return err
	}
	if err := h.stop(ctx); err != nil {
		return err
	}
	e, err := engine.Open(config.Engine)
	if err != nil {
		return err
	}
	defer e.Close()
	for _, module := range modules {
		containers, err := e.List(ctx, map[string]string{engine.LabelMesh: config.Mesh, engine.LabelNode: config.Node, engine.LabelModule: module})
		if err != nil {
			return err
		}
		for _, c := range containers {
			if err := e.Stop(ctx, c.ID); err != nil {
				return fmt.Errorf("stop %s: %w", module, err)
			}
		}
	}
	return nil
}
