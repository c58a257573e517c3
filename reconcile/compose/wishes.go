package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// requestWishes adds a requirement's extra databases and keyspace events to its binding. It returns a reason to hold the module
// back if the provider would ignore them, or if backups would omit the databases.
func (m Mesh) requestWishes(module string, requirement schema.Requirement, b *Binding) []api.Blocked {
	extras := requirement.ExtraDatabases()
	if b.Provision != postgresProvision && len(extras) == 0 && requirement.KeyspaceEvents == "" {
		return nil
	}
	provider, nodes := m.On(b.Module, b.Node).Document.Resources, m.ProviderNodes(b.Node)
	oldHost := slices.IndexFunc(nodes, func(node string) bool {
		return !slices.Contains(m.index.nodes[node].Capabilities, schema.CapabilityExtraDatabases)
	})
	b.ICU = oldHost < 0 && schema.AcceptsWish(provider, schema.WishCollation) // an older host would restore with another collation
	unsupported := func(wish string) []api.Blocked {
		return []api.Blocked{{
			Module: module, Reason: Unresolved, Message: fmt.Sprintf("%s does not support %q in a requirement", b.providerName(), wish),
			Remedy: fmt.Sprintf("upgrade it with mesh deploy %s; or remove %q from module.json", b.Module, wish),
		}}
	}
	switch {
	case requirement.KeyspaceEvents != "" && !schema.AcceptsWish(provider, schema.WishKeyspaceEvents):
		return unsupported(schema.WishKeyspaceEvents)
	case len(extras) > 0 && !schema.AcceptsWish(provider, schema.WishDatabases):
		return unsupported(schema.WishDatabases)
	case len(extras) > 0 && oldHost >= 0:
		return []api.Blocked{{
			Module: module, Reason: Unresolved, Message: "mesh-host on " + nodes[oldHost] + " is too old to back up extra databases",
			Remedy: "upgrade it: " + UpgradeHost(nodes[oldHost]),
		}}
	}
	b.ExtraDatabases, b.KeyspaceEvents = strings.Join(slices.Compact(slices.Sorted(slices.Values(extras))), ","), requirement.KeyspaceEvents
	return nil
}

// usesDerivedReference reports whether a declared resource needs [schema.CapabilityExtraDatabases].
func usesDerivedReference(r schema.Resource) bool {
	return r.Secrets != nil && slices.ContainsFunc(secretReferences(r), schema.Reference.IsDerived)
}
