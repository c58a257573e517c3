package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// replicaConfigs holds the settings, bindings and pin of each of a placement's replicas, by node.
type replicaConfigs map[string]schema.MeshOverride

func configsOf(p api.PlaceIn) replicaConfigs {
	configs := replicaConfigs{}
	for node, a := range p.PerNode {
		configs[node] = schema.MeshOverride{Settings: a.Settings, Bindings: a.Bindings, At: explicitPin(a)}
	}
	return configs.orNil()
}

// orNil keeps an empty map out of exports and plans.
func (r replicaConfigs) orNil() replicaConfigs {
	if len(r) == 0 {
		return nil
	}
	return r
}

func baseOf(p schema.MeshPlacement) schema.MeshOverride {
	return schema.MeshOverride{Settings: p.Settings, Bindings: p.Bindings, At: p.At}
}

func sameConfig(a, b schema.MeshOverride) bool {
	return maps.Equal(a.Settings, b.Settings) && maps.Equal(a.Bindings, b.Bindings) && a.At == b.At
}

// describe returns p with the given base, and an override for each replica that differs from it.
func (r replicaConfigs) describe(p schema.MeshPlacement, base schema.MeshOverride) schema.MeshPlacement {
	differing := maps.Clone(r)
	maps.DeleteFunc(differing, func(_ string, config schema.MeshOverride) bool { return sameConfig(config, base) })
	p.Settings, p.Bindings, p.At, p.Overrides = base.Settings, base.Bindings, base.At, differing.orNil()
	return p
}

// export returns p with the most common configuration as its base.
func (r replicaConfigs) export(p schema.MeshPlacement) schema.MeshPlacement {
	base, most, counts := baseOf(p), 0, map[string]int{}
	for _, node := range slices.Sorted(maps.Keys(r)) {
		key := fmt.Sprintf("%q", r[node])
		if counts[key]++; counts[key] > most {
			base, most = r[node], counts[key]
		}
	}
	return r.describe(p, base)
}

// align rewrites two placements so that their configurations are equal if no replica would change. A document
// may choose another base than the export, and may override nodes that have no replica.
func (r replicaConfigs) align(current, wanted schema.MeshPlacement) (before, after schema.MeshPlacement) {
	planned, keepsBase := replicaConfigs{}, false
	for node, config := range r {
		override, ok := wanted.Overrides[node]
		if !ok {
			override = baseOf(wanted)
		}
		planned[node], keepsBase = override, keepsBase || sameConfig(config, baseOf(wanted))
	}
	if keepsBase || (len(r) > 0 && maps.EqualFunc(r, planned, sameConfig)) {
		current = r.describe(current, baseOf(wanted))
	}
	return current, planned.describe(wanted, baseOf(wanted))
}

// withImpliedOverrides retains the differences between replicas if p omits "overrides" and describes the oldest
// replica. The first release exported placements that way, and applying such a file must change nothing.
func (s snapshot) withImpliedOverrides(p schema.MeshPlacement) schema.MeshPlacement {
	if p.Overrides != nil || !sameConfig(s.oldest[p.Name()], baseOf(p)) {
		return p
	}
	return s.replicas[p.Name()].describe(p, baseOf(p))
}
