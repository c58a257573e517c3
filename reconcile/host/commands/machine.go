package commands

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// Machine gives command handlers access to the host's containers and services.
type Machine struct {
	Node   string
	Engine *engine.Engine    // nil if no engine is configured
	Labels map[string]string // labels that identify the containers managed by this host
	// ServiceLog returns the path of a service's log, or "" if there is no such service.
	ServiceLog func(resource string) string
	// Redact removes secrets from the log text of a container or service. It may be nil.
	Redact func(resource, text string) string
	// RetainedLogs is the directory in which [Machine.RetainLog] stores the logs of removed containers.
	RetainedLogs string
	// Search may be nil, in which case searches are refused.
	Search *LogSearch
}

// Handlers returns the handlers for the logs and exec commands.
func (m *Machine) Handlers() []Handler {
	return []Handler{{Kind: command.Logs, Do: m.handleLogs}, {Kind: command.Exec, Do: m.handleExec}}
}

// findContainer returns a resource's current container. It ignores a container that has the right name but
// lacks this host's labels.
func (m *Machine) findContainer(ctx context.Context, resource string) (engine.Container, error) {
	if m.Engine == nil {
		return engine.Container{}, command.Refuse(command.NotRunning, "node %s has no container engine", m.Node)
	}
	c, err := m.Engine.Inspect(ctx, engine.Name(m.Node, resource))
	if errors.Is(err, engine.ErrNotFound) || (err == nil && !c.Carries(m.Labels)) {
		return c, command.Refuse(command.NotRunning, "there is no container %s on %s", resource, m.Node)
	}
	return c, err
}
