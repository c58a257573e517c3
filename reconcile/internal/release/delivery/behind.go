package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// mayBeReconfiguredSQL selects the modules that have the same manifest in the desired state s and the pushed one t, but other resources.
const mayBeReconfiguredSQL = `CASE WHEN s.hash <> s.pushed_hash THEN ARRAY(
  SELECT DISTINCT module FROM jsonb_array_elements(s.document->'resources') a (resource)
  FULL JOIN jsonb_array_elements(t.body->'resources') b (resource) ON a.resource->>'id' = b.resource->>'id',
    split_part(coalesce(a.resource, b.resource)->>'id', '/', 1) module
  WHERE a.resource IS DISTINCT FROM b.resource AND s.document->'modules'->module = t.modules->module) END`

// addPendingChanges finds the modules that are behind although their manifest is the same, and those that a push would hold back. It uses
// the plan's own functions, and reads the declarations only where a comparison of digests is not enough.
func addPendingChanges(ctx context.Context, q inventory.Queryer, all []nodeStatus) error {
	if !slices.ContainsFunc(all, nodeStatus.hasUnpushedChanges) {
		return nil
	}
	scope, err := readPushScope(ctx, q, Unfinished{}, nil, nil, false)
	if err != nil {
		return err
	}
	in := pushInputs{pushScope: scope, composed: map[string]*composedState{}, last: map[string]Pushed{}}
	if in.rejections, err = ReadRejections(ctx, q); err != nil {
		return err
	}
	for _, f := range all { // the manifests suffice to compare volumes
		in.composed[f.Name] = &composedState{declaration: schema.Declaration{Modules: f.Composed}}
		in.last[f.Name] = Pushed{Node: f.Name, Modules: f.PushedModules, Report: f.report}
	}
	if in.leftVolumes, err = in.findLeftVolumes(ctx, q); err != nil {
		return err
	}
	mayBeHeld := func(module string) bool { return in.rejections[module] != nil || in.linked[module].Reason != "" }
	suspects := map[string]*nodeStatus{}
	for i, f := range all {
		if f.hasUnpushedChanges() && (len(f.Reconfigured)+len(in.leftVolumes[f.Name]) > 0 || slices.ContainsFunc(f.behindModules(), mayBeHeld)) {
			suspects[f.Name] = &all[i]
		}
	}
	for nodes := range slices.Chunk(slices.Sorted(maps.Keys(suspects)), batchSize) {
		if in.composed, err = readComposedStates(ctx, q, nodes, false); err != nil {
			return err
		}
		if in.last, err = ReadPushedBriefly(ctx, q, nodes); err != nil {
			return err
		}
		for node := range in.composed {
			if err := suspects[node].compareWithPush(in); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f nodeStatus) hasUnpushedChanges() bool { return f.Pushed > 0 && f.Hash != f.PushedHash }

func (f *nodeStatus) compareWithPush(in pushInputs) error {
	c, err := in.choose(f.Name, false)
	if err != nil {
		return err
	}
	last := in.last[f.Name].State
	sent := splice.ChangedModules(last, c.next)
	f.Reconfigured = nil
	f.Blocked = slices.Clone(in.composed[f.Name].blocked)
	isHeld := false
	for _, module := range splice.ChangedModules(last, in.composed[f.Name].state()) {
		held := slices.DeleteFunc(slices.Clone(c.blocked), func(b api.Blocked) bool { return b.Module != module || slices.Contains(f.Blocked, b) })
		f.Blocked = append(f.Blocked, held...)
		isHeld = isHeld || len(held) > 0
		if f.Composed[module] == f.PushedModules[module] && (len(held) > 0 || slices.Contains(sent, module)) {
			f.Reconfigured = append(f.Reconfigured, module)
		}
	}
	if !isHeld { // a consumer is not behind for an address that no push would send
		f.Hash = c.next.Hash
	}
	return nil
}

// behindModules returns the sorted modules whose part of the declaration differs from the pushed one.
func (f nodeStatus) behindModules() []string {
	return slices.DeleteFunc(sortedKeyUnion(f.Composed, f.PushedModules), func(module string) bool {
		return f.Composed[module] == f.PushedModules[module] && !slices.Contains(f.Reconfigured, module)
	})
}
