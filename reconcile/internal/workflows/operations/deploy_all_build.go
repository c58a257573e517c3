package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// commitBuilds builds a commit's modules in rounds, because a build or an apply can make further ones necessary.
type commitBuilds struct {
	Round int `json:"round,omitempty"`
	// Own and Others are the modules whose builds have yet to be requested. Only the first are built from the commit.
	Own     []string `json:"own,omitempty"`
	Others  []string `json:"others,omitempty"`
	Running []string `json:"running,omitempty"` // the IDs of this round's builds

	Causes    map[string]string   `json:"causes,omitempty"`    // by module: why it was last behind, apart from its source
	Requested map[string][]string `json:"requested,omitempty"` // by module: the IDs of its builds
	Failed    map[string]hold     `json:"failed,omitempty"`
	// Held has the modules whose entries are not applied, and which are not pushed.
	Held map[string]hold `json:"held,omitempty"`
	// Exempt lists the modules that need no build of the commit; see [buildChooser.ignoresSource].
	Exempt []string `json:"exempt,omitempty"`
	// Variables has the revisions of each config before and after its build variables were applied.
	Variables map[string][2]int `json:"variables,omitempty"`
	Concluded bool              `json:"concluded,omitempty"`
}

func (b *commitBuilds) run(ctx context.Context, r commitRun) error {
	if err := r.File.awaitNewSources(ctx, r); err != nil {
		return err
	}
	for {
		if err := b.request(ctx, r); err != nil {
			return err
		}
		if err := b.await(ctx, r); err != nil {
			return err
		}
		if err := chooseBuilds(ctx, r); err != nil {
			return err
		}
		if len(b.Own)+len(b.Others) == 0 {
			return nil
		}
		if err := r.saveProgress(ctx); err != nil { // a repeated request must have the same input
			return err
		}
	}
}

func (b *commitBuilds) request(ctx context.Context, r commitRun) error {
	round := strconv.Itoa(b.Round)
	if len(b.Own) > 0 {
		if err := r.File.applyBuildVariables(ctx, r, b.Own); err != nil {
			return err
		}
		if err := b.requestModules(ctx, r, "build "+round, api.BuildRequestIn{Modules: b.Own, Commit: r.Request.Commit}); err != nil {
			return err
		}
		b.Own = nil
	}
	if len(b.Others) > 0 {
		if err := b.requestModules(ctx, r, "build others "+round, api.BuildRequestIn{Modules: b.Others}); err != nil {
			return err
		}
		b.Others = nil
	}
	return r.saveProgress(ctx)
}

func (b *commitBuilds) requestModules(ctx context.Context, r commitRun, key string, in api.BuildRequestIn) error {
	step := parent.Operation{Build: &parent.Build{WholeCommit: true}}
	requested, err := r.requestOwnBuilds(ctx, step.Client(r.once(key)), in)
	if err != nil {
		return err
	}
	for _, build := range requested.Builds {
		r.Builds = append(r.Builds, build.ID)
		b.Running = append(b.Running, build.ID)
		set(&b.Requested, build.Module, append(b.Requested[build.Module], build.ID))
	}
	return nil
}

func (b *commitBuilds) await(ctx context.Context, r commitRun) error {
	if len(b.Running) == 0 {
		return nil
	}
	results, err := r.awaitBuilds(ctx, b.Running)
	if err != nil {
		return err
	}
	for _, build := range results {
		if outcome := schema.Outcome(build.State); outcome != schema.OutcomeBuilt && outcome != schema.OutcomeUnchanged {
			set(&b.Failed, build.Module, hold{Message: "its build did not succeed", Remedy: "mesh builds logs " + api.Short(build.ID)})
		}
	}
	b.Running = nil
	return nil
}

// conclude leaves the builds for a push if kept is set, and withdraws the others with their variables. It runs once.
func (b *commitBuilds) conclude(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation, kept bool) error {
	if b.Concluded {
		return nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	isKept := func(module string) bool {
		_, held := b.Held[module]
		return kept && !held
	}
	// A request may have been stored without its response.
	modules := slices.Concat(slices.Collect(maps.Keys(b.Requested)), b.Own, b.Others)
	for _, module := range slices.Compact(slices.Sorted(slices.Values(modules))) {
		var err error
		if _, failed := b.Failed[module]; failed || isKept(module) { // a withdrawn failure would be forgotten
			err = builds.Confirm(ctx, tx, module, b.Requested[module], "")
		} else {
			err = withdrawUnlessShared(ctx, c, tx, module)
		}
		if err != nil {
			return err
		}
	}
	for _, module := range slices.Sorted(maps.Keys(b.Variables)) {
		if isKept(module) {
			continue
		}
		if err := secrets.RevertConfig(ctx, tx, module, b.Variables[module][1], b.Variables[module][0]); err != nil {
			return fmt.Errorf("restore the build variables of %s: %w", module, err)
		}
		if err := inventory.InvalidateUsers(ctx, c, tx, module); err != nil {
			return err
		}
		op.Commit.Applied = slices.DeleteFunc(op.Commit.Applied, func(change api.StateChange) bool {
			return change.Kind == "config" && strings.HasPrefix(change.Name, module+"/")
		})
	}
	return nil
}

// withdrawUnlessShared leaves the decision to the module's own deploys, if it has any.
func withdrawUnlessShared(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	unfinished, err := lockUnfinished(ctx, tx, module)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(unfinished, func(op *operation) bool { return op.Kind == api.KindDeploy || op.Kind == api.KindLaunch }) {
		return nil
	}
	return builds.Withdraw(ctx, c, tx, module)
}
