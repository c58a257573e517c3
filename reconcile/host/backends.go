package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

func (e *environment) ingressClient() control.Client {
	return control.Client{Dir: e.layout.Path(control.Dir)}
}

// backendRouter tells the ingress which container gets each resource's requests.
type backendRouter struct {
	*environment
	monitorsDue *dueModules
	prober      *prober
}

// backends returns the ingress's backends by resource id. They are the only record of which container gets a
// resource's requests. If their file is damaged, it is deleted, and the next update rebuilds it.
func (br *backendRouter) backends() map[string]control.Backend {
	list, err := br.ingressClient().Backends()
	if err != nil {
		br.log.Warn("failed to read the ingress's backends", "error", err)
		if !errors.As(err, new(*fs.PathError)) {
			br.logIngressError("", br.deleteBackends())
		}
	}
	byID := make(map[string]control.Backend, len(list))
	for _, b := range list {
		byID[b.ID] = b
	}
	return byID
}

func (br *backendRouter) deleteBackends() error {
	return os.RemoveAll(filepath.Join(br.ingressClient().Dir, control.BackendsFile))
}

// isServing reports whether the ingress sends requests to b.
func isServing(b control.Backend) bool { return b.Address != "" && b.Running() }

// newBackend returns a backend that has r's routes but no address, so it gets no requests yet.
func newBackend(r schema.Resource, container string) control.Backend {
	b := control.Backend{ID: r.ID, Container: container}
	if first := copies.First(r); first != r.ID {
		b.CopyOf = first
	}
	for _, route := range r.Routes {
		b.Routes = append(b.Routes, control.Route(route))
	}
	return b
}

func backendPorts(b control.Backend) []int {
	routes := make([]schema.Route, len(b.Routes))
	for i, route := range b.Routes {
		routes[i] = schema.Route(route)
	}
	return routePorts(routes)
}

// routeTo sends new requests for r's routes, if it has any, to a healthy container.
func (br *backendRouter) routeTo(ctx context.Context, r schema.Resource, container string) error {
	if len(r.Routes) == 0 {
		return nil
	}
	c, err := br.engine.Inspect(ctx, container)
	if err != nil {
		return err
	}
	if !c.Running() {
		return fmt.Errorf("exited with code %d before it could serve its routes", c.ExitCode)
	}
	defer br.monitorsDue.add(schema.ModuleOf(r.ID))
	return br.ingressClient().Switch(ctx, br.backendOf(ctx, r, c))
}

// backendOf returns the backend for a running container of r.
func (br *backendRouter) backendOf(ctx context.Context, r schema.Resource, c engine.Container) control.Backend {
	b := newBackend(r, c.ID)
	b.Address = br.prober.findListeningAddress(ctx, c, routePorts(r.Routes), "")
	b.PID = c.PID
	return b
}

// restartContainer drains and restarts a container. The ingress holds its requests until the caller calls routeTo.
func (br *backendRouter) restartContainer(ctx context.Context, c engine.Container) error {
	if id := c.Resource(); br.backends()[id].Container == c.ID {
		br.logIngressError(id, br.ingressClient().Hold(ctx, id))
		br.callFaultInjectionHook(PointDrained)
	}
	return br.engine.Restart(ctx, c.ID)
}

// logIngressError logs an error that must not block the caller: a broken ingress cannot keep a container from stopping.
func (e *environment) logIngressError(resource string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		e.log.Warn("failed to update the ingress", "resource", resource, "error", err)
	}
}
