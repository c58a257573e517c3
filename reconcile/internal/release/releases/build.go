package releases

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// withChosenBuild calls compose while the module's assignments are pinned to the build that the request chose, if it chose one.
// The pins do not outlast the call, so the next deploy or push gets the newest build as usual.
func (d *drafter) withChosenBuild(ctx context.Context, compose func() error) error {
	module := d.release.Module
	chosen, err := d.chosenBuilds(ctx)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		return compose()
	}
	pins := map[string]string{} // the real ones, by node
	err = editAssignments(ctx, d.tx, module, func(a *api.Assignment) error {
		manifest, err := inventory.ResolvePin(ctx, d.ext, d.tx, module, chosen.Pick(a.Node).Manifest)
		if err != nil {
			return err
		}
		if d.release.Build != "" && a.At != "" && a.At != manifest.Digest {
			return &api.Error{
				Code: api.CodeBlocked, Message: module + " is pinned to " + api.Short(a.At) + " on " + a.Node + ", so it cannot get the requested build",
				Remedy: "to remove the pin: " + unpinCommand(*a),
			}
		}
		pins[a.Node], a.At = a.At, manifest.Digest
		return nil
	})
	if err != nil {
		return err
	}
	if err := compose(); err != nil {
		return err
	}
	for node, t := range d.release.Targets {
		if a, isAssigned := t.State.Assignment(module); isAssigned {
			a.At = pins[node]
			t.State = t.State.WithAssignment(module, a)
			d.release.Targets[node] = t
		}
	}
	return editAssignments(ctx, d.tx, module, func(a *api.Assignment) error {
		a.At = pins[a.Node]
		return nil
	})
}

// chosenBuilds returns the builds to release, or none if the assignments decide.
func (d *drafter) chosenBuilds(ctx context.Context) (parts.Versions, error) {
	r := d.release
	switch {
	case r.Build != "":
		return parts.Versions{"": {Manifest: r.Build}}, nil
	case !r.KeepBuild:
		return nil, nil
	}
	deployed, _, err := LastDeployed(ctx, d.tx, r.Module)
	return deployed, err
}

func unpinCommand(a api.Assignment) string {
	if a.Origin == inventory.OriginPlacer {
		return "mesh place " + a.Module + " --latest"
	}
	return "mesh assign " + a.Module + " --node " + a.Node + " --latest"
}
