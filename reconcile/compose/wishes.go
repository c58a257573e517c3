package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// requestWishes adds a requirement's extra databases and keyspace events to its binding. It returns a reason to hold the module
// back if the provider would ignore them.
func (m Mesh) requestWishes(module string, requirement schema.Requirement, b *Binding) []api.Blocked {
	extras := requirement.ExtraDatabases()
	if b.Provision != postgresProvision && len(extras) == 0 && requirement.KeyspaceEvents == "" {
		return nil
	}
	provider := m.On(b.Module, b.Node).Document.Resources
	b.ICU = schema.AcceptsWish(provider, schema.WishCollation)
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
	}
	b.ExtraDatabases, b.KeyspaceEvents = strings.Join(slices.Compact(slices.Sorted(slices.Values(extras))), ","), requirement.KeyspaceEvents
	return nil
}
