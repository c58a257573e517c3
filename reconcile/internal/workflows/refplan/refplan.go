// Package refplan predicts what merging a git ref would do to the mesh.
//
// The catalogue reads the ref. One transaction, which is always rolled back, then records a predicted manifest for each module to
// build, applies the mesh.json, composes the nodes and plans a push. All but the prediction is the code that runs after a merge.
package refplan

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

type planner struct {
	builds   *builds.Builds
	composer desired.Composer
}

// Extension returns the extension to register with the controller.
func Extension(b *builds.Builds, composer desired.Composer) extension.Extension {
	return extension.Extension{
		Name:     "ref-plans",
		Requires: []string{"state", "delivery"},
		API: func(*extension.Context) []extension.Method {
			options := extension.Options{LongPoll: true, Validate: extension.Valid(validate)}
			return []extension.Method{extension.Handle(api.StatePlanRef, options, planner{b, composer}.plan)}
		},
	}
}

func validate(in api.RefPlanIn) error {
	if in.Ref == "" || len(in.Ref) > 255 || strings.ContainsFunc(in.Ref, unicode.IsControl) {
		return errors.New("the ref must be a branch, tag or commit of 1 to 255 bytes")
	}
	return nil
}

// maxAttempts limits the retries after a deadlock with a reconciler.
const maxAttempts = 4

var errRollBack = errors.New("the rehearsal is over")

func (p planner) plan(ctx context.Context, c *extension.MethodContext, in api.RefPlanIn) (out api.RefPlan, _ error) {
	// A ref can state anything about any module, so its plan cannot be limited to a scope.
	for _, action := range []string{api.DeliveryPlan.Action, api.ModuleBehind.Action, api.ConfigList.Action} {
		if err := c.IAM.Decide(ctx, c.Caller, action); err != nil {
			return out, err
		}
	}
	modules, err := p.builds.Statuses(ctx, c.Store)
	if err != nil {
		return out, err
	}
	url, err := builds.SelectRepository(ctx, c.Store, in.Repository)
	if err != nil {
		return out, err
	}
	ref, err := readRef(ctx, c.Context, url, in.Ref, modules)
	if err != nil {
		return out, err
	}
	out = api.RefPlan{Repository: url, Commit: ref.Commit, Subject: ref.Subject, Problems: ref.Problems, Removed: ref.Removed}
	if len(out.Problems) > 0 {
		return out, nil
	}
	sections, err := collectSections(ctx, c.Context)
	if err != nil {
		return out, err
	}
	var r *rehearsal
	err = store.RetryTx(maxAttempts, func() error {
		return c.Transact(ctx, func(tx pgx.Tx) error {
			r = &rehearsal{planner: p, c: &extension.MethodContext{Context: c.Context, Tx: tx, Caller: c.Caller}, ref: ref, before: modules, out: out}
			return cmp.Or(r.run(ctx, in.Prune, sections), errRollBack)
		})
	})
	if !errors.Is(err, errRollBack) {
		return out, err
	}
	return r.out, nil
}

// collectSections returns what extensions add to each node's declaration. They read outside the rehearsal's transaction.
func collectSections(ctx context.Context, c *extension.Context) (map[string]extension.Section, error) {
	nodes, err := inventory.Nodes(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	sections := map[string]extension.Section{}
	for _, node := range nodes {
		if sections[node.Name], err = c.Sections(ctx, extension.Node{Name: node.Name, Labels: node.Labels}); err != nil {
			return nil, err
		}
	}
	return sections, nil
}
