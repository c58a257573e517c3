package state

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/schema"
)

var sharedHosts = list[schema.MeshSharedHost]{
	kind: "shared-host", identity: []string{"host"},
	name: func(h schema.MeshSharedHost) string { return h.Host },
	put: func(ctx context.Context, c *extension.MethodContext, h schema.MeshSharedHost) error {
		return inventory.ShareHost(ctx, c.Context, c.Tx, api.SharedHost(h))
	},
	remove: func(ctx context.Context, c *extension.MethodContext, h schema.MeshSharedHost) error {
		return inventory.ShareHost(ctx, c.Context, c.Tx, api.SharedHost{Host: h.Host})
	},
}

func (s *snapshot) readIngress(ctx context.Context, tx pgx.Tx) error {
	settings, err := routing.Settings(ctx, tx)
	if err != nil {
		return err
	}
	for _, h := range settings.SharedHosts {
		s.sharedHosts = append(s.sharedHosts, schema.MeshSharedHost(h))
	}
	s.acme = (*schema.MeshACME)(settings.ACME)
	return nil
}

func (d *changeSet) diffSharedHosts(current, wanted []schema.MeshSharedHost) {
	wanted = slices.Clone(wanted)
	for i := range wanted {
		wanted[i].Modules = sortedSet(wanted[i].Modules)
	}
	sharedHosts.diff(d, current, wanted)
}

func (d *changeSet) diffACME(current, wanted *schema.MeshACME) {
	detail := describeFieldChanges(flattenACME(current), flattenACME(wanted))
	if wanted == nil || detail == "" {
		return
	}
	if len(flatten(wanted)) == 0 {
		wanted = nil
	} else if current == nil || current.Directory != wanted.Directory {
		detail += "; accepts this CA's terms of service"
	}
	d.addChangeToSummary(api.StateUpdate, "ingress", "acme", detail)
	d.puts = append(d.puts, func(ctx context.Context, c *extension.MethodContext) error {
		return routing.SetACME(ctx, c.Context, c.Tx, (*api.ACME)(wanted))
	})
}

// flattenACME replaces the CA's certificates with their digest, which fits on a line of the plan.
func flattenACME(settings *schema.MeshACME) map[string]string {
	fields := flatten(settings)
	if pem, ok := fields["ca"]; ok {
		fields["ca"] = schema.Digest([]byte(pem))
	}
	return fields
}
