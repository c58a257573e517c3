package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/ingress/control"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/copies"
	"github.com/mesh-control/mesh/schema"
)

func (h *Host) ingressClient() control.Client { return control.Client{Dir: h.layout.Path(control.Dir)} }

// backends returns the ingress's backends by resource id. They are the only record of which container gets a
// resource's requests. If their file is damaged, it is deleted, and the next update rebuilds it.
func (h *Host) backends() map[string]control.Backend {
	list, err := h.ingressClient().Backends()
	if err != nil {
		h.log.Warn("failed to read the ingress's backends", "error", err)
		if !errors.As(err, new(*fs.PathError)) {
			h.logIngressError("", h.deleteBackends())
		}
	}
	byID := make(map[string]control.Backend, len(list))
	for _, b := range list {
		byID[b.ID] = b
	}
	return byID
}

func (h *Host) deleteBackends() error {
	return os.RemoveAll(filepath.Join(h.ingressClient().Dir, control.BackendsFile))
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
func (h *Host) routeTo(ctx context.Context, r schema.Resource, container string) error {
	if len(r.Routes) == 0 {
		return nil
	}
	c, err := h.engine.Inspect(ctx, container)
	if err != nil {
		return err
	}
	if !c.Running() {
		return fmt.Errorf("exited with code %d before it could serve its routes", c.ExitCode)
	}
	b := newBackend(r, container)
	b.Address, b.PID = h.prober.findListeningAddress(ctx, c, routePorts(r.Routes), ""), c.PID
	defer h.monitorsDue.add(schema.ModuleOf(r.ID))
	return h.ingressClient().Switch(ctx, b)
}

// restartContainer drains and restarts a container. The ingress holds its requests until the caller calls routeTo.
func (h *Host) restartContainer(ctx context.Context, c engine.Container) error {
	if id := c.Resource(); h.backends()[id].Container == c.ID {
		h.logIngressError(id, h.ingressClient().Hold(ctx, id))
		h.callFaultInjectionHook(PointDrained)
	}
	return h.engine.Restart(ctx, c.ID)
}

// logIngressError logs an error that must not block the caller: a broken ingress cannot keep a container from stopping.
func (h *Host) logIngressError(resource string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		h.log.Warn("failed to update the ingress", "resource", resource, "error", err)
	}
}
