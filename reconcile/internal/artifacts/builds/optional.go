package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// isNeededSQL is true if a module's source requires the provision $2, and no source but that of $1 can provide it to that module.
const isNeededSQL = `
WITH consumers AS MATERIALIZED ( -- or the planner may compare all pairs of sources first
  SELECT repository_id FROM catalogue.sources, jsonb_array_elements(document->'requires') required
  WHERE holder AND state = 'ok' AND required->>'name' = $2 AND required->'optional' IS DISTINCT FROM 'true')
SELECT EXISTS (SELECT FROM consumers s
    WHERE NOT EXISTS (SELECT FROM catalogue.sources other JOIN catalogue.repositories r ON r.id = other.repository_id
      WHERE other.holder AND other.module <> $1 AND other.state <> 'removed' AND (r.environment = '' OR r.id = s.repository_id)
        AND other.document->'provides' @> jsonb_build_array(jsonb_build_object('name', $2::text))))`

// markUnneededProviders keeps an optional provider from being behind while no module needs it.
func markUnneededProviders(ctx context.Context, q inventory.Queryer, index *moduleIndex) error {
	for name, m := range index.modules {
		if name == dbcluster.Module || name == dbcluster.Proxy || ownmodules.BuiltOnRequest(name) { // an operator asks for these
			m.unneeded = m.manifest == nil && len(m.nodes) == 0
		}
		if optionalproviders.Provision(name) == "" || len(m.nodes) > 0 || m.source.State == "" {
			continue
		}
		var needed bool
		own, err := inventory.IsOwnModule(ctx, q, name)
		if own {
			err = q.QueryRow(ctx, isNeededSQL, name, optionalproviders.Provision(name)).Scan(&needed)
		}
		if err != nil {
			return fmt.Errorf("check whether a module needs %s: %w", name, err)
		}
		m.unneeded = own && !needed
	}
	return nil
}

// yieldToOtherProviders removes an optional provider's provision if another module outside an environment offers it. It always
// removes that of postgres-cluster, which no module gets without choosing it.
func yieldToOtherProviders(parts []graph.Module, index *moduleIndex) {
	for i, part := range parts {
		isProvision := func(p schema.Provision) bool { return p.Name == optionalproviders.Provision(part.Name) }
		replaces := func(other graph.Module) bool {
			m := index.modules[other.Name]
			usable := m.environment == "" && m.source.State != catalogue.StateRemoved
			return usable && other.Name != part.Name && slices.ContainsFunc(other.Provides, isProvision)
		}
		if part.Name == dbcluster.Module {
			parts[i].Provides = nil
		}
		document := index.modules[part.Name].document
		if document != nil && optionalproviders.Is(part.Name, document.Resources) && slices.ContainsFunc(parts, replaces) {
			parts[i].Provides = nil
		}
	}
}
