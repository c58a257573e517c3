package dashboard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// planDeploy builds first if the module needs it. The parameter build overrides that: yes for the head of the branch, or no.
func planDeploy(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.ReleaseIn{Module: m.Module, Retry: r.Query("retry") != ""}
	onlyLeaving := m.Replicas.Wanted == 0 && !m.Replicas.Stopped // its replicas are no longer assigned
	if (len(m.Replicas.Nodes) == 0 || onlyLeaving) && !m.Placed {
		in.Place = &api.PlaceIn{Module: m.Module} // like `mesh deploy`, start with one replica
	}
	if in.Place != nil && !r.CanAnywhere(api.PlacementPut.Action) {
		return refuseFirstDeploy(m), nil
	}
	canBuild := r.Can(api.BuildRequest.Action) && !failsAt(m.ModuleSummary, api.StageCommit) && m.State != "suspended" && m.State != sourceRemoved
	if build := r.Query("build"); canBuild && (build == "yes" || (build == "" && !m.Built)) {
		return planBuildAndDeploy(r, m, in), nil
	}
	p, err := r.planRelease(m, in, "Deploy")
	if in.Place != nil && api.HasCode(err, api.CodeForbidden) {
		return refuseFirstDeploy(m), nil
	}
	if err != nil {
		return nil, err
	}
	// The last build may hold an update of images that was declined. An operation builds again without it.
	if p.changesImage && m.Deployed != nil && canBuild && r.Query("build") == "" {
		return planBuildAndDeploy(r, m, in), nil
	}
	if !m.Built {
		p.Warnings = append(p.Warnings, api.PlanWarning{Message: "the newest commit is not built, so this plan uses the last build"})
	}
	p.Instead = allowedLinks(link{Label: "Build the newest commit first", URL: r.Link("build", "yes"), allowed: canBuild && (!m.Built || !p.Applicable())})
	failedBefore := slices.ContainsFunc(p.Blocked, func(b api.Blocked) bool { return b.Reason == delivery.RolledBack })
	if rolledBack := len(p.Blocked) == 0 && p.To.Manifest != m.Manifest; !in.Retry && (failedBefore || rolledBack) {
		p.Instead = append(p.Instead, link{Label: "Try the newest build again", URL: r.Link("retry", "1")})
	}
	return p, nil
}

func refuseFirstDeploy(m moduleHeader) *plan {
	return &plan{Title: "Deploy " + m.Module, Back: backToModule(m), Blocked: []api.Blocked{{
		Message: m.Module + " has no nodes yet, and placing it requires the permission " + api.PlacementPut.Action,
		Remedy:  "ask an administrator to run mesh deploy " + m.Module + " once",
	}}}
}

func planRollback(r *request) (*plan, error) {
	to, err := r.id("to")
	if err != nil {
		return nil, err
	}
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	p, err := r.planRelease(m, api.ReleaseIn{Module: m.Module, Kind: api.ReleaseRollback, To: to}, "Roll back")
	if api.HasCode(err, api.CodeNotFound) || api.HasCode(err, api.CodeConflict) {
		p, err = &plan{Title: "Roll back " + m.Module, Back: backToModule(m), Nothing: err.Error()}, nil
	}
	if err == nil {
		p.Instead = []link{{Label: "Choose a release", URL: moduleURL(m.Module) + "/releases"}}
	}
	return p, err
}

// currentPlacement returns a placement that retains the pool and tenant that the module already uses.
func (r *request) currentPlacement(m moduleHeader) (*api.PlaceIn, error) {
	if !m.Placed && len(m.Replicas.Nodes) > 0 {
		return nil, &api.Error{
			Code: api.CodeBlocked, Message: m.Module + " is assigned to its nodes directly, so it has no placement to change",
			Remedy: "mesh assign " + m.Module + " --node NODE",
		}
	}
	place := &api.PlaceIn{Module: m.Module}
	list, err := callIfAllowed(r, api.ReservationList, api.ReservationListIn{Module: m.Module})
	if err != nil {
		return nil, err
	}
	for i, reservation := range list.Reservations {
		if i > 0 && reservation.Wanted.Pool != place.Pool {
			return nil, &api.Error{
				Code: api.CodeBlocked, Message: m.Module + " has replicas in several pools",
				Remedy: "mesh deploy " + m.Module + " --pool POOL",
			}
		}
		place.Pool, place.Tenant = reservation.Wanted.Pool, reservation.Wanted.Tenant
	}
	return place, nil
}

func backToModule(m moduleHeader) link { return link{Label: m.Module, URL: moduleURL(m.Module)} }

func (r *request) planRelease(m moduleHeader, in api.ReleaseIn, verb string) (*plan, error) {
	preview, err := call(r, api.ReleasePreview, in)
	if err != nil {
		return nil, err
	}
	if in.KeepBuild && len(preview.ChangedVariables) > 0 && preview.Previous != "" {
		return planRebuild(m, in, preview), nil
	}
	p := &plan{
		Title: verb + " " + m.Module, Verb: verb, Back: backToModule(m), From: m.Version(preview.Previous), To: m.Version(preview.Manifest),
		Warnings: preview.Warnings, Blocked: distinctMessages(preview.Blocked),
		// The API's hash covers the result. The newest release is added, so that no plan can be applied twice.
		basis: []any{preview.Hash, cmp.Or(m.Release, &api.Release{}).ID}, basisSuffices: true,
		apply: func(r *request) (string, error) {
			in.Hash = preview.Hash
			release, err := call(r, api.ReleaseStart, in)
			return releaseURL(m.Module, release.ID), err
		},
	}
	for _, change := range preview.Inputs {
		p.changesImage = p.changesImage || change.Input == api.InputImage
		if change.Input != api.InputSource { // From and To show that
			p.Facts = append(p.Facts, fact{"Changes", change.String()})
		}
	}
	for _, step := range api.LabelSteps(preview.Steps, in.Kind, in.Reason) {
		p.Steps = append(p.Steps, planStep{Title: step.String(), Changes: step.Changes})
	}
	p.explainUnplaced(preview)
	placesAgain := in.Place != nil && !m.Placed // as after a cancelled removal
	if len(p.Steps)+len(p.Blocked) == 0 && in.Stopped == nil && !placesAgain {
		p.Nothing = m.Module + " is up to date"
	}
	return p, nil
}

// explainUnplaced warns of replicas that fit on no node, and blocks the plan if none fits.
func (p *plan) explainUnplaced(preview api.ReleasePlan) {
	waiting := preview.UnplacedReplicas()
	if len(waiting) == 0 || len(preview.Blocked) > 0 {
		return
	}
	message := fmt.Sprintf("no node for %d of %s: %s", len(waiting), count(len(preview.Placed.Reservations), "replica"), waiting[0].Reason)
	if len(preview.Nodes) == 0 {
		p.Blocked = append(p.Blocked, api.Blocked{Message: message, Remedy: "mesh place " + preview.Module + " --explain"})
	} else {
		p.Warnings = append(p.Warnings, api.PlanWarning{Message: message, Remedy: "a node runs at most one replica of a module"})
	}
}

// distinctMessages removes repetitions, because every node may have the same problem.
func distinctMessages(blocked []api.Blocked) []api.Blocked {
	seen := map[string]bool{}
	return slices.DeleteFunc(blocked, func(b api.Blocked) bool {
		repeated := seen[b.Message]
		seen[b.Message] = true
		return repeated
	})
}
