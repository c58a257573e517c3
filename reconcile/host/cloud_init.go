package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

const (
	// agentGrace is how long a healthy guest may take to start Mesh's agent. After that, it counts as a system that cannot run it.
	agentGrace            = time.Minute
	cloudInitProbeTimeout = 30 * time.Second
)

var errCloudInitFailed = errors.New("cloud-init failed in the guest")

// cloudInitWait delays the first success of a VM's health check until cloud-init has succeeded. Until then, the services
// of the previous version may be the ones that respond.
type cloudInitWait struct {
	succeeded    bool
	healthySince time.Time // without an agent
}

// reportsCloudInit reports whether r is a VM with user data, whose result the host waits for.
func reportsCloudInit(r schema.Resource) bool {
	config, _ := vm.ConfigOf(r)
	return config.Agent && len(r.Files) > 0 && r.Health != nil && !r.Health.Disable
}

// probe combines the exit code of [vm.CommandCloudInit] with the health check.
func (w *cloudInitWait) probe(readState func() (int, error), check func() error) error {
	if w.succeeded {
		return check()
	}
	switch state, err := readState(); {
	case err != nil:
		return fmt.Errorf("read cloud-init's result: %w", err)
	case state == 0:
		w.succeeded = true
		return check()
	case state == vm.ExitCloudInitFailed:
		return errCloudInitFailed
	case state != vm.ExitNoAgent:
		return errors.New(`cloud-init has not finished; if it needs longer, raise "window" in "health"`)
	}
	if err := check(); err != nil {
		return err
	}
	if w.healthySince.IsZero() {
		w.healthySince = time.Now()
	}
	if time.Since(w.healthySince) < agentGrace {
		return vm.ErrNoAgent
	}
	return nil
}

// runStartupCheck runs the health check of a process that has not passed it yet.
func (p *prober) runStartupCheck(ctx context.Context, wait healthWait, up *uptime) error {
	check := func() error { return p.runCheck(ctx, wait.check, wait.container) }
	if !wait.cloudInit {
		return check()
	}
	return up.cloudInit.probe(func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, cloudInitProbeTimeout)
		defer cancel()
		return p.engine.Exec(ctx, wait.container, []string{vm.Program, vm.CommandCloudInit})
	}, check)
}

// recordCloudInitWait stores whether a VM has become healthy without cloud-init's result, so that the controller can warn of that.
func (n *nodeState) recordCloudInitWait(id string, wait cloudInitWait) {
	n.updateState(func(s *state) {
		s.NoAgent = slices.DeleteFunc(slices.Clone(s.NoAgent), func(other string) bool { return other == id })
		if !wait.succeeded {
			s.NoAgent = append(s.NoAgent, id)
		}
	})
}

// reportMissingAgents lists the declared VMs that have become healthy without an agent. The caller holds nodeState.mu.
func (ir *inventoryReader) reportMissingAgents(r *schema.Report) {
	if ir.node.declaration == nil {
		return
	}
	var ids []string
	for _, resource := range ir.node.declaration.Resources {
		if slices.Contains(ir.node.state.NoAgent, resource.ID) && reportsCloudInit(resource) {
			ids = append(ids, resource.ID)
		}
	}
	if ids != nil {
		setInventory(r, vm.InventoryNoAgent, ids)
	}
}

// withoutConsole reduces the end of a log to cloud-init's report, if err is its failure.
func withoutConsole(err error, tail string) string {
	if !errors.Is(err, errCloudInitFailed) {
		return tail
	}
	_, report, _ := strings.Cut(tail, vm.CloudInitFailedHeading)
	return cmp.Or(report, tail)
}
