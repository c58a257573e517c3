package host

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func (h *Host) handleRemoveProject(ctx context.Context, order command.Order) (any, error) {
	var in command.ModuleIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if in.Module == "" || strings.ContainsAny(in.Module, "./") {
		return nil, command.Refuse(command.Refused, "%q is not the name of a module", in.Module)
	}
	done, err := h.runners.Lock(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	defer done()
	resources := h.releases.allResources()
	if d := h.node.currentDeclaration(); d != nil {
		resources = slices.Concat(resources, d.Resources)
	}
	if slices.ContainsFunc(resources, func(r schema.Resource) bool { return schema.ModuleOf(r.ID) == in.Module }) {
		return nil, command.Refuse(command.Refused, "node %s still has module %s", h.cfg.Node, in.Module)
	}
	for _, dir := range command.ProjectDirectories(in.Module) {
		if err := os.RemoveAll(h.layout.Path(dir)); err != nil {
			return nil, err
		}
	}
	_ = os.Remove(h.layout.Path("/var/lib/mesh/" + in.Module)) // unless something else is in it
	return struct{}{}, nil
}
