package host

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func (m *dataMachine) RunsService(module string) bool {
	for resource, status := range m.supervisor.Status() {
		if schema.ModuleOf(resource) == module && status.Pid != 0 {
			return true
		}
	}
	return false
}

// WhilePaused locks the module, so that no update stops or replaces a paused container.
func (m *dataMachine) WhilePaused(ctx context.Context, module string, limit time.Duration, do func(context.Context) error) error {
	if m.engine == nil {
		return do(ctx)
	}
	unlock, err := m.runners.Lock(ctx, module)
	if err != nil {
		return err
	}
	defer unlock()
	labels := m.ownerLabels()
	labels[engine.LabelModule] = module
	containers, err := m.engine.List(ctx, labels)
	if err != nil {
		return err
	}
	var writers []string
	for _, c := range containers {
		if c.Running() && slices.ContainsFunc(c.Mounts, func(mount engine.Mount) bool { return mount.Writable }) {
			writers = append(writers, c.ID)
		}
	}
	return m.engine.WhilePaused(ctx, writers, limit, do)
}
