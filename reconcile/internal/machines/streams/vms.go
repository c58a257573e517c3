package streams

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/machines/sandboxes"
	"github.com/mesh-control/mesh/schema"
)

// guest locates a running VM or sandbox.
type guest struct{ node, resource, principal string }

func (t *Streams) vmMethods() []extension.Method {
	onVM := extension.Options{Secret: true, Filtered: true, Resources: extension.On("module", func(in api.VMTarget) string { return in.Module })}
	sign := onVM
	sign.Resources = extension.On("module", func(in api.SSHSignIn) string { return in.Module })
	return []extension.Method{
		extension.Handle(api.SSHSign, sign, func(ctx context.Context, c *extension.MethodContext, in api.SSHSignIn) (api.SSHCertificate, error) {
			g, err := findGuest(ctx, c, in.VMTarget)
			if err != nil {
				return api.SSHCertificate{}, err
			}
			return t.signCertificate(ctx, c, extension.Resource{Type: "module", ID: schema.ModuleOf(g.resource)}, g.principal, in.PublicKey)
		}),
		extension.Handle(api.TunnelSSH, onVM, func(ctx context.Context, c *extension.MethodContext, in api.VMTarget) (api.None, error) {
			return api.None{}, t.connectToGuest(ctx, c, in, "resource.ssh", command.TunnelForward, command.TunnelGrant{Ports: []uint16{vm.SSHPort}})
		}),
		extension.Handle(api.TunnelConsole, onVM, func(ctx context.Context, c *extension.MethodContext, in api.VMTarget) (api.None, error) {
			grant := command.TunnelGrant{Command: []string{vm.Program, vm.CommandConsole}}
			return api.None{}, t.connectToGuest(ctx, c, in, "resource.console", command.TunnelExec, grant)
		}),
	}
}

func (t *Streams) connectToGuest(
	ctx context.Context, c *extension.MethodContext, in api.VMTarget, event string, kind command.Kind, grant command.TunnelGrant,
) error {
	g, err := findGuest(ctx, c, in)
	if err != nil {
		return err
	}
	grant.Resource = g.resource
	s, err := t.start(ctx, c, request{kind: kind, action: api.TunnelSSH.Action, node: g.node, within: in.Within, grant: grant})
	if err != nil {
		return err
	}
	return s.publishEvent(ctx, c.Events, c.Tx, event, map[string]any{"principal": g.principal})
}

// findGuest returns the only VM that matches. It never returns another container, which the permission for SSH does not cover.
func findGuest(ctx context.Context, c *extension.MethodContext, in api.VMTarget) (guest, error) {
	switch {
	case (in.Sandbox == "") == (in.Module == ""):
		return guest{}, &api.Error{Code: api.CodeInvalidInput, Message: "name either a module or a sandbox"}
	case in.Sandbox != "":
		s, err := sandboxes.FindReady(ctx, c, in.Sandbox)
		if err != nil {
			return guest{}, err
		}
		template := s.Module + "/" + s.Template
		return guest{s.Node, vm.SandboxResource(template, s.ID), vm.Principal(template, s.Node, s.ID)}, nil
	}
	rows, err := c.Tx.Query(ctx, `
SELECT DISTINCT r->>'id'
FROM mesh.nodes n, LATERAL (SELECT body FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d,
  jsonb_array_elements(d.body->'resources') r
WHERE $1 IN ('', n.name) AND split_part(r->>'id', '/', 1) = $2 AND r->>'type' = 'container' AND r->'entrypoint' = $3 ORDER BY 1`,
		in.Node, in.Module, []string{vm.Program, vm.CommandRun})
	if err != nil {
		return guest{}, fmt.Errorf("list the VMs of %s: %w", in.Module, err)
	}
	vms, err := pgx.CollectRows(rows, pgx.RowTo[string])
	switch {
	case err != nil:
		return guest{}, fmt.Errorf("list the VMs of %s: %w", in.Module, err)
	case in.Resource == "" && len(vms) > 1:
		return guest{}, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("%s has %d VMs", in.Module, len(vms)), Remedy: "choose one: " + strings.Join(vms, ", or "),
		}
	case in.Resource == "" && len(vms) == 1:
		_, in.Resource, _ = strings.Cut(vms[0], "/")
	}
	node, resource, err := dispatch.FindContainer(ctx, c.Tx, in.Target)
	if err != nil {
		return guest{}, err
	}
	if !slices.Contains(vms, resource) {
		return guest{}, &api.Error{Code: api.CodeUnsupported, Message: resource + " is a container, not a VM", Remedy: "mesh exec -it " + resource + " -- sh"}
	}
	return guest{node, resource, vm.Principal(resource, node, "")}, nil
}
