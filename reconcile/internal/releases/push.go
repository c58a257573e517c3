package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/secrets"
	"github.com/mesh-control/mesh/schema"
)

// startPush queues a release for a push, unless the push has nothing to wait for.
func (s *service) startPush(ctx context.Context, tx pgx.Tx, push delivery.Push) (string, error) {
	r, err := draftPush(ctx, tx, push)
	if err != nil || len(r.locks) == 0 {
		return "", err
	}
	ahead, err := releasesAhead(ctx, tx, r)
	if err != nil {
		return "", err
	}
	scaling, err := changesCounts(ctx, tx, ahead)
	if err != nil {
		return "", err
	}
	if scaling {
		return "", &api.Error{Code: api.CodeConflict, Message: "a module that the push would change is being scaled", Remedy: "push again when that has ended; mesh status shows it"}
	}
	if len(ahead) == 0 {
		p, err := newPlannerFrom(ctx, tx, r, push.Last)
		if err != nil {
			return "", err
		}
		p.plan()
		if err := p.planPoints(ctx, tx, s.points); err != nil {
			return "", err
		}
		if !slices.ContainsFunc(p.steps, p.defersPush) {
			return "", nil
		}
	}
	for _, outline := range push.Targets {
		t := r.Targets[outline.Node]
		if t.State, err = push.CompleteTarget(outline.Node); err != nil {
			return "", err
		}
		r.Targets[outline.Node] = t
	}
	if err := s.insert(ctx, tx, r); err != nil {
		return "", err
	}
	return r.key(), nil
}

// defersPush reports whether a step must precede the push, or revokes a replaced login after it.
func (p *planner) defersPush(s step) bool {
	if s.Kind != api.StepRevoke {
		return s.Kind != api.StepPush
	}
	superseded := schema.SupersededGrants(p.Targets[s.Node].State.Resources)
	return slices.ContainsFunc(s.Grants, func(id string) bool { return superseded[id] })
}

// draftPush returns a release whose targets are the outlines of the reviewed declarations, and the declarations of
// their providers.
func draftPush(ctx context.Context, tx pgx.Tx, push delivery.Push) (*release, error) {
	r := newRelease(api.ReleaseIn{Kind: api.ReleasePush, Retry: push.Retry}, push.By)
	r.Targets, r.locks = map[string]target{}, nil
	mesh, err := inventory.MeshOfDependencies(ctx, tx)
	if err != nil {
		return nil, err
	}
	for _, state := range push.Targets {
		changed := splice.Changed(push.Last[state.Node].State, state)
		r.Targets[state.Node] = target{State: state, Modules: changed, Whole: true, Providers: providersOf(compose.Resolve(mesh, state.Node))}
		r.locks = append(r.locks, changed...)
	}
	slices.Sort(r.locks)
	r.locks = slices.Compact(r.locks)
	return r, r.addProviderNodes(ctx, tx, func(ctx context.Context, node string) error {
		state, err := delivery.ReadComposed(ctx, tx, node)
		r.Targets[node] = target{State: state, Providers: providersOf(compose.Resolve(mesh, node))}
		return err
	})
}

// dropRejected removes from a push the modules whose release failed while the push was waiting for it.
func (p *planner) dropRejected(ctx context.Context, q extension.Queryer) error {
	rejections, err := delivery.ReadRejections(ctx, q)
	if err != nil {
		return err
	}
	for _, node := range sortedKeys(p.Targets) {
		t := p.Targets[node]
		if !t.Whole || p.Retry {
			continue
		}
		state, held, err := rejections.HoldBack(p.last[node], t.State)
		if err != nil {
			return err
		}
		for _, blocked := range held {
			if t.changes(blocked.Module) {
				p.Warnings = append(p.Warnings, blocked.Module+" is held back from "+node+": "+blocked.Message)
			}
		}
		t.State = state
		p.Targets[node] = t
	}
	return nil
}

// keepGrantsInUse adds to a push the grants that replicas have gone back to while it was waiting, because a rotation
// was rolled back.
func (p *planner) keepGrantsInUse(ctx context.Context, tx pgx.Tx) error {
	byNode, err := secrets.ReplacedGrantsInUse(ctx, tx, sortedKeys(p.Targets))
	if err != nil {
		return err
	}
	for node, inUse := range byNode {
		t := p.Targets[node]
		missing := slices.DeleteFunc(inUse, func(id string) bool {
			_, present := t.State.Resource(id)
			return present || !t.State.Has(schema.ModuleOf(id))
		})
		if len(missing) > 0 {
			t.State = t.State.WithGrants(p.last[node].State, missing)
			p.Targets[node] = t
		}
	}
	return nil
}
