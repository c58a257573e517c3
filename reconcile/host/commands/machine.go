package commands

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// Machine is what commands reach of the host.
type Machine struct {
	Node   string
	Engine *engine.Engine    // nil without one
	Labels map[string]string // of every container of this host
	// ServiceLog is the file that a service writes to; "" where the host runs no such service.
	ServiceLog func(resource string) string
	// Redact removes secrets from a resource's log. It may be nil.
	Redact func(resource, text string) string
}

// Handlers are what this package does by itself.
func (m *Machine) Handlers() []Handler {
	return []Handler{{Kind: command.Logs, Do: m.logs}, {Kind: command.Exec, Do: m.exec}}
}

// container is the one that is a resource's now. One that has its name and not its labels is
// somebody else's.
func (m *Machine) container(ctx context.Context, resource string) (engine.Container, error) {
	if m.Engine == nil {
		return engine.Container{}, command.Refuse(command.NotRunning, "%s has no container engine", m.Node)
	}
	c, err := m.Engine.Inspect(ctx, engine.Name(m.Node, resource))
	if errors.Is(err, engine.ErrNotFound) || err == nil && !c.Carries(m.Labels) {
		return c, command.Refuse(command.NotRunning, "there is no container %s on %s", resource, m.Node)
	}
	return c, err
}
