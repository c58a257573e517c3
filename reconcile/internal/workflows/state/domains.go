package state

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// domains is keyed by host name and module, so that a name must be removed before another module gets it.
var domains = list[schema.MeshDomain]{
	kind: "domain", identity: []string{"host", "module"},
	module: func(e schema.MeshDomain) string { return e.Module },
	name:   func(d schema.MeshDomain) string { return d.Host + " of " + d.Module },
	put: func(ctx context.Context, c *extension.MethodContext, d schema.MeshDomain) error {
		return inventory.AddDomain(ctx, c.Context, c.Tx, api.Domain{Host: d.Host, Module: d.Module, Container: d.Container, Redirect: d.Redirect})
	},
	remove: func(ctx context.Context, c *extension.MethodContext, d schema.MeshDomain) error {
		return inventory.RemoveDomain(ctx, c.Context, c.Tx, api.Domain{Host: d.Host, Module: d.Module})
	},
}

// readDomains omits the default host names, which Mesh chooses.
func (s *snapshot) readDomains(ctx context.Context, tx pgx.Tx) error {
	all, err := inventory.Domains(ctx, tx)
	if err != nil {
		return err
	}
	if s.defaultDomain = all.Default; all.Default == "localhost" {
		s.defaultDomain = ""
	}
	for _, d := range all.Domains {
		if !d.Default {
			s.domains = append(s.domains, schema.MeshDomain{Host: d.Host, Module: d.Module, Container: d.Container, Redirect: d.Redirect})
		}
	}
	return nil
}

func (d *changeSet) diffDomains(current snapshot, wanted schema.Mesh) {
	domains.diff(d, current.domains, wanted.Domains)
	for _, domain := range current.domains {
		if wanted.Domains != nil && !slices.Contains(wanted.Domains, domain) {
			d.managed.records = append(d.managed.records, checkRemovedDomain(domain))
		}
	}
	if before := cmp.Or(current.defaultDomain, "localhost"); wanted.DefaultDomain != "" && wanted.DefaultDomain != before {
		d.addChangeToSummary(api.StateUpdate, "ingress", "default-domain", before+" → "+wanted.DefaultDomain)
		d.puts = append(d.puts, func(ctx context.Context, c *extension.MethodContext) error {
			return inventory.SetDefaultDomain(ctx, c.Context, c.Tx, wanted.DefaultDomain)
		})
	}
}

// checkRemovedDomain refuses an apply that has removed a domain, but not its passwords and conditions. It must follow all writes.
func checkRemovedDomain(domain schema.MeshDomain) writeStep {
	return func(ctx context.Context, w *writer) error {
		mesh, err := inventory.MeshOf(ctx, w.Tx, "")
		if err != nil {
			return err
		}
		if mesh.HostNames[domain.Host].Owner == domain.Module {
			return nil
		}
		return mesh.Protections.CheckHostRemoval(domain.Module, domain.Host)
	}
}
