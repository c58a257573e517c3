package operations

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/refplan"
	"github.com/mesh-control/mesh/schema"
)

// promotionDraft is a promotion whose commit the catalogue is looking for in production's ref.
type promotionDraft struct {
	api.Promotion
	Read      refplan.Read `json:"read"`
	Requested time.Time    `json:"requested"`
}

// preparePromotion takes the place of the poll. The review comes before the promoted manifest exists, and not with the plan: once that
// manifest is current, any push could send the environment's code to production.
func (d *deploy) preparePromotion(ctx context.Context, r *runner) error {
	if r.Promotion == nil {
		if err := d.describePromotion(ctx, r); err != nil {
			return err
		}
	}
	if err := d.awaitConfirmation(r); err != nil {
		return err
	}
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	graph, err := api.ModuleGraph.Do(ctx, r.API, api.GraphIn{})
	if err != nil {
		return err
	}
	d.Request.Review = false
	d.Commit = r.Promotion.Commit.Hash
	d.Unbuilt = append([]string{r.Module}, unbuiltDependencies(r.Module, graph.Edges, modules)...)
	return nil
}

// describePromotion sets r.Promotion once every check has passed.
func (d *deploy) describePromotion(ctx context.Context, r *runner) error {
	if d.Poll.Requested.IsZero() { // a commit that the catalogue saw only afterwards would end the promotion
		if err := d.requestPoll(ctx, r); err != nil {
			return err
		}
	}
	if d.Draft == nil {
		if _, err := d.Poll.await(ctx, r, pollTimeout); err != nil {
			return err
		}
	}
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	if d.Draft == nil {
		if d.Draft, err = d.draftPromotion(ctx, r, modules[r.Module]); err != nil {
			return err
		}
	}
	if err := d.Draft.awaitHistory(ctx, r); err != nil {
		return err
	}
	if !d.Draft.Merged { // its module.json can give root on production's nodes
		if err := authorizeCommit(ctx, r, modules[r.Module], d.Draft.Commit.Hash); err != nil {
			return err
		}
	}
	r.Promotion = &d.Draft.Promotion
	if d.Request.Review {
		r.State = api.OperationConfirming
		d.Planned = r.Clock.Now()
	}
	if err := r.saveProgress(ctx); err != nil {
		return err
	}
	d.Draft.Read.Forget(ctx, r.Store)
	return nil
}

// draftPromotion chooses the version that the environment runs, and has the catalogue read its commit.
func (d *deploy) draftPromotion(ctx context.Context, r *runner, module api.ModuleStatus) (*promotionDraft, error) {
	promotion, err := findRunningVersion(ctx, r, module, d.Request.From)
	if err != nil {
		return nil, err
	}
	if err := r.service.builds.CheckPromotion(ctx, r.Store, r.Module, promotion); err != nil {
		return nil, err
	}
	moves, err := d.movesKeptImage(ctx, r, promotion.Manifest)
	if err != nil {
		return nil, err
	}
	if moves {
		return nil, &api.Error{
			Code: api.CodeBlocked, Message: promotion.Module + " runs another version of an image that " + r.Module + " updates only on request",
			Remedy: "to update it too: mesh promote " + r.Module + " --from " + promotion.Environment + " --update-images",
		}
	}
	commits, err := builds.CommitsOfManifests(ctx, r.Store, []string{promotion.Manifest})
	if err != nil {
		return nil, err
	}
	promotion.Commit = commits[promotion.Manifest]
	err = r.Store.QueryRow(ctx, `SELECT coalesce(head_ref, ref) FROM catalogue.repositories WHERE url = $1`, module.Repository).Scan(&promotion.Ref)
	if err != nil {
		return nil, fmt.Errorf("read the watched ref of %s: %w", r.Module, err)
	}
	promotion.Ref = strings.TrimPrefix(strings.TrimPrefix(promotion.Ref, "refs/heads/"), "refs/tags/")
	read, err := refplan.StartRead(ctx, r.Store, module.Repository, promotion.Commit.Hash, nil)
	return &promotionDraft{Promotion: promotion, Read: read, Requested: r.Clock.Now()}, err
}

// findRunningVersion waits for the environment's release, which could still be rolled back.
func findRunningVersion(ctx context.Context, r *runner, module api.ModuleStatus, from string) (none api.Promotion, _ error) {
	name, _ := schema.NameInEnvironment(r.Module, from) // no module has an invalid name
	environments, err := inventory.EnvironmentsByModule(ctx, r.Store)
	if err != nil {
		return none, err
	}
	switch environment := environments[name]; {
	case module.Module == "":
		return none, &api.Error{Code: api.CodeNotFound, Message: "there is no module " + r.Module, Remedy: "mesh status lists the modules"}
	case module.Environment != "":
		return none, &api.Error{
			Code: api.CodeInvalidInput, Message: r.Module + " belongs to the environment " + module.Environment + ", and only production takes a promotion",
			Remedy: "mesh promote " + strings.TrimSuffix(r.Module, "-"+module.Environment) + " --from " + from,
		}
	case environment.Name != from || environment.Removed || environment.URL != module.Repository:
		return none, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no environment %.63q", r.Module, from), Remedy: "mesh env ls"}
	case environment.Preview:
		return none, &api.Error{
			Code: api.CodeInvalidInput, Message: from + " is a preview, whose code nobody has reviewed, so it cannot be promoted",
			Remedy: "merge its branch, and deploy " + r.Module,
		}
	}
	var releasing, assigned bool
	err = r.Store.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM mesh.releases WHERE finished_at IS NULL AND $1 = ANY(locks)), EXISTS (SELECT FROM mesh.assignments WHERE module = $1)`,
		name).Scan(&releasing, &assigned)
	if err != nil {
		return none, fmt.Errorf("read the releases of %s: %w", name, err)
	}
	if releasing {
		return none, r.wait("waiting for the release of " + name)
	}
	manifest, err := delivery.DeployedManifest(ctx, r.Store, name)
	if err != nil {
		return none, err
	}
	if manifest == "" || !assigned {
		return none, &api.Error{Code: api.CodeBlocked, Message: name + " is not deployed, so there is nothing to promote", Remedy: "mesh deploy " + name}
	}
	return api.Promotion{Environment: from, Module: name, Manifest: manifest}, nil
}

// awaitHistory returns nil once it has set Merged.
func (p *promotionDraft) awaitHistory(ctx context.Context, r *runner) error {
	result, err := p.Read.Result(ctx, r.Store)
	switch {
	case err != nil:
		return err
	case result != nil:
		p.Merged = result.Merged != nil && *result.Merged
		return nil
	case r.Clock.Now().Sub(p.Requested) > refread.Timeout:
		return refplan.ReadTimeoutError()
	}
	wakeWhenRead(ctx, r, p.Read.ID)
	return errWaiting
}
