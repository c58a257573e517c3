package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
	"github.com/mesh-control/mesh/schema"
)

// maxApplies covers a mesh.json that adds an environment, then its modules' config, and then what needs their builds.
const maxApplies = 3

// commitApplier applies a commit's mesh.json. The decrypted values are in the secret store.
type commitApplier struct {
	Matches  bool     `json:"matches,omitempty"`  // the mesh needs no apply
	Accepted string   `json:"accepted,omitempty"` // the hash of the confirmed proposal
	Removals []string `json:"removals,omitempty"` // those of the proposal, by kind and name
	Applies  int      `json:"applies,omitempty"`
	// Unset has the modules that lack the value of a variable which the file lists as "secret".
	Unset map[string]hold `json:"unset,omitempty"`
	// AddsSources is set once a repository or environment has changed. Its first poll is awaited until SourcesDue.
	AddsSources bool      `json:"addsSources,omitempty"`
	SourcesDue  time.Time `json:"sourcesDue,omitzero"`
}

func valuesSecret(op *operation) extension.Secret { return changeSecret("", op.ID) }

// effectiveChanges leaves out the removals that an apply would skip.
func effectiveChanges(plan api.StateOut, prune bool) []api.StateChange {
	return slices.DeleteFunc(slices.Clone(plan.Changes), func(change api.StateChange) bool { return change.Action == api.StateRemove && !prune })
}

// compare asks for a confirmation and the encrypted values before anything has changed.
func (a *commitApplier) compare(ctx context.Context, r commitRun) error {
	file := r.Contents.MeshFile
	if file == nil || a.Accepted != "" {
		return nil
	}
	in := api.StateIn{Behind: true, Prune: r.Request.Prune}
	part := parent.Part{File: (*parent.MeshFile)(file), BeforeBuilds: true}
	plan, err := api.StatePlan.Do(ctx, parent.Operation{Part: &part}.Client(r.asRequester()), in)
	if err != nil {
		return err
	}
	if err := a.findUnset(file, plan); err != nil {
		return err
	}
	if in.Prune {
		noteKept(r, plan.Kept)
	}
	a.Matches = len(plan.Changes)+len(plan.Waiting)+len(plan.Missing) == 0 && !plan.Unrecorded
	changes := effectiveChanges(plan, in.Prune)
	if len(changes) > 0 {
		caller, err := r.requester.Current(ctx, r.Store)
		if err != nil {
			return err
		}
		if err := r.IAM.Decide(ctx, caller, api.StateApply.Action); err != nil {
			return err
		}
	}
	for _, change := range changes {
		if !r.Order.HasBaseline {
			r.Order.markChanged(change.Module)
		}
	}
	if len(plan.Encrypted) == 0 && (!r.Request.Review || len(changes) == 0) {
		return nil
	}
	plan.Missing = nil // the builds may supply them
	r.Commit.Proposed = &plan
	return r.ask()
}

// findUnset fills in a.Unset.
func (a *commitApplier) findUnset(file *builds.MeshFile, plan api.StateOut) error {
	absent := slices.DeleteFunc(slices.Clone(plan.Waiting), func(c api.StateChange) bool { return c.Kind != "config" || c.Action != api.StateAdd })
	if len(absent) == 0 {
		return nil
	}
	mesh, err := schema.ParseMesh("mesh.json", file.Document)
	if err != nil {
		return err
	}
	for _, config := range mesh.Config {
		names := slices.DeleteFunc(config.Secret, func(name string) bool {
			return !slices.ContainsFunc(absent, func(c api.StateChange) bool { return c.Name == config.Module+"/"+name })
		})
		if len(names) > 0 && !config.Previews {
			set(&a.Unset, config.Module, hold{
				Message: "mesh.json lists a variable that has no value: " + shortlist.Join(names, ", ", 10),
				Remedy:  "mesh config set " + config.Module + " " + names[0] + "=VALUE, and run the command again",
			})
		}
	}
	return nil
}

// noteKept names the entries that pruning leaves alone.
func noteKept(r commitRun, kept []api.StateChange) {
	var names []string
	for _, entry := range kept {
		names = append(names, entry.Kind+" "+entry.Name)
	}
	if len(names) > 0 {
		r.note("not pruned: %s; mesh apply --behind --prune --dry-run shows why", shortlist.Join(names, ", ", 10))
	}
}

func (a *commitApplier) accept(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation, values *map[string]string) error {
	encoded, err := json.Marshal(values)
	if err != nil {
		return fmt.Errorf("encode the values of mesh.json: %w", err)
	}
	a.Accepted = op.Commit.Proposed.Hash
	for _, change := range op.Commit.Proposed.Changes {
		if change.Action == api.StateRemove {
			a.Removals = append(a.Removals, change.Kind+" "+change.Name)
		}
	}
	op.Commit.Proposed = nil
	return c.Secrets.Put(ctx, tx, valuesSecret(op), encoded)
}

// apply returns the deploy to its builds if it has changed something.
func (a *commitApplier) apply(ctx context.Context, r commitRun) error {
	if r.Contents.MeshFile == nil || a.Matches || a.Applies >= maxApplies {
		return nil
	}
	part := parent.Part{File: (*parent.MeshFile)(r.Contents.MeshFile), Held: map[string]bool{}}
	for module := range r.Builder.Held {
		part.Held[module] = true
	}
	plan, err := a.applyPart(ctx, r, part, r.Request.Prune, func(tx pgx.Tx, changes []api.StateChange, apply func() error) error {
		if len(changes) > 0 {
			a.noteChanges(r, changes)
			r.Step = api.DeployBuild
		}
		if err := apply(); err != nil {
			return err
		}
		return r.service.wake(ctx, tx, r.operation)
	})
	if err != nil {
		return err
	}
	if r.Step == api.DeployBuild {
		return errWaiting
	}
	for _, change := range plan.Waiting {
		r.note("warning: %s %s is not applied: %s", change.Kind, change.Name, change.Detail)
	}
	if skipped := len(plan.Changes) - len(effectiveChanges(plan, r.Request.Prune)); skipped > 0 {
		r.note("warning: the mesh has entries that mesh.json lacks; mesh apply --behind --prune removes them")
	}
	return nil
}

func (a *commitApplier) noteChanges(r commitRun, changes []api.StateChange) {
	a.Applies++
	r.Order.Began = true
	for _, change := range changes {
		r.Order.markChanged(change.Module)
		switch change.Kind {
		case "repository", "environment":
			a.AddsSources = true
			a.SourcesDue = r.Clock.Now().Add(3 * pollTimeout)
		case "node", "pool", "ssh-access", "mirror":
			r.Order.Sections = true
		}
	}
}

// applyBuildVariables applies the variables that the modules' builds get. [commitBuilds.conclude] undoes that if a build fails.
func (a *commitApplier) applyBuildVariables(ctx context.Context, r commitRun, modules []string) error {
	listed := map[string][]string{}
	for _, s := range r.Contents.Sources {
		if s.BuildVariables != nil && slices.Contains(modules, s.Module) {
			listed[s.Module] = s.BuildVariables
		}
	}
	if r.Contents.MeshFile == nil || a.Matches || len(listed) == 0 {
		return nil
	}
	part := parent.Part{File: (*parent.MeshFile)(r.Contents.MeshFile), BuildVariables: listed}
	_, err := a.applyPart(ctx, r, part, false, func(tx pgx.Tx, _ []api.StateChange, apply func() error) error {
		before, err := inventory.MeshOf(ctx, tx, "")
		if err != nil {
			return err
		}
		if err := apply(); err != nil {
			return err
		}
		for module := range listed {
			after, err := inventory.CurrentConfig(ctx, tx, module)
			if err != nil {
				return err
			}
			if after != before.Configs[module] {
				set(&r.Builder.Variables, module, [2]int{before.Configs[module], after})
			}
		}
		return nil
	})
	return err
}

// applyPart applies a part of the file as the requester, unless the mesh matches it. record must call apply. Its changes to the operation
// are stored in the same transaction.
func (a *commitApplier) applyPart(
	ctx context.Context, r commitRun, part parent.Part, prune bool, record func(tx pgx.Tx, changes []api.StateChange, apply func() error) error,
) (api.StateOut, error) {
	in := api.StateApplyIn{Behind: true, Prune: prune}
	client := parent.Operation{Part: &part}.Client(r.asRequester())
	plan, err := api.StatePlan.Do(ctx, client, in.StateIn)
	if err != nil {
		return plan, err
	}
	if err := state.MissingError(plan); err != nil {
		return plan, err
	}
	changes := effectiveChanges(plan, prune)
	if len(changes) == 0 && !plan.Unrecorded {
		return plan, nil
	}
	in.Hash = plan.Hash
	if in.Values, err = a.readValues(ctx, r); err != nil {
		return plan, err
	}
	if err := a.checkAccepted(r.Request.Review, changes, plan.Needed, in.Values); err != nil {
		return plan, err
	}
	return plan, r.saveWithin(ctx, func(save func(pgx.Tx, func() error) error) error {
		_, err := parent.Transact(ctx, client, api.StateApply, in, func(tx pgx.Tx, apply func() (api.StateOut, error)) error {
			return save(tx, func() error {
				r.Commit.Applied = append(r.Commit.Applied, changes...)
				for _, note := range plan.Notes {
					r.note("%s", note)
				}
				return record(tx, changes, func() error {
					_, err := apply()
					return err
				})
			})
		})
		return err
	})
}

func (a *commitApplier) readValues(ctx context.Context, r commitRun) (values map[string]string, _ error) {
	if a.Accepted == "" {
		return values, nil
	}
	stored, err := r.Secrets.Resolve(ctx, valuesSecret(r.operation))
	if err != nil {
		return nil, err
	}
	return values, json.Unmarshal(stored, &values)
}

// checkAccepted refuses a plan that needs a value or a removal which the requester was not asked for.
func (a *commitApplier) checkAccepted(reviewed bool, changes []api.StateChange, needed []string, values map[string]string) error {
	var unasked string
	for _, change := range changes {
		if entry := change.Kind + " " + change.Name; reviewed && change.Action == api.StateRemove && !slices.Contains(a.Removals, entry) {
			unasked = cmp.Or(unasked, "would also remove the "+entry)
		}
	}
	for _, reference := range needed {
		if _, sent := values[reference]; !sent {
			unasked = cmp.Or(unasked, "needs the decrypted value of "+reference)
		}
	}
	if unasked == "" {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: "mesh.json now " + unasked + "; nothing was pushed", Remedy: "run the command again"}
}

// awaitNewSources gives the catalogue time to find the modules of a repository or environment that the file has added.
func (a *commitApplier) awaitNewSources(ctx context.Context, r commitRun) error {
	if !r.Clock.Now().Before(a.SourcesDue) {
		return nil
	}
	repositories, err := builds.Repositories(ctx, r.Store)
	if err != nil {
		return err
	}
	environments, err := inventory.Environments(ctx, r.Store)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(repositories, func(r api.Repository) bool { return r.Pending }) ||
		slices.ContainsFunc(environments, func(e api.Environment) bool { return e.Pending && !e.Preview }) {
		return r.wait("waiting for the catalogue to read what mesh.json has added")
	}
	a.SourcesDue = time.Time{}
	return nil
}
