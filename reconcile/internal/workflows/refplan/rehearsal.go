package refplan

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
	"github.com/mesh-control/mesh/schema"
)

// rehearsal takes the steps that follow a merge, in a transaction that its caller rolls back.
type rehearsal struct {
	planner
	c      *extension.MethodContext
	ref    refread.Result
	before []api.ModuleStatus // sorted by name
	built  map[string]inventory.ManifestRow
	out    api.RefPlan
}

// run builds before it applies, because the mesh.json may use a new setting, and again afterwards, because it may resume a module
// or change a build variable.
func (r *rehearsal) run(ctx context.Context, prune bool, sections map[string]extension.Section) (err error) {
	if r.built, err = inventory.Manifests(ctx, r.c.Tx); err != nil {
		return err
	}
	if err := r.buildSources(ctx, r.before); err != nil {
		return err
	}
	if err := r.applyMeshFile(ctx, prune); err != nil {
		return err
	}
	if len(r.out.Problems) > 0 {
		return nil
	}
	if err := r.buildRemaining(ctx); err != nil {
		return err
	}
	slices.Sort(r.out.Builds)
	if err := releases.Rehearse(ctx, r.c.Context, r.c.Tx, r.composer, sections, &r.out); err != nil {
		return err
	}
	for i := range r.out.Nodes {
		node := &r.out.Nodes[i]
		node.Hash = ""
		for j, change := range node.Changes {
			node.Changes[j].Detail = strings.ReplaceAll(change.Detail, unbuiltDigest, "(new build)")
		}
	}
	return nil
}

func findStatus(modules []api.ModuleStatus, name string) api.ModuleStatus {
	if i, found := slices.BinarySearchFunc(modules, name, func(m api.ModuleStatus, name string) int { return strings.Compare(m.Module, name) }); found {
		return modules[i]
	}
	return api.ModuleStatus{}
}

// buildSources predicts the builds of the modules whose source in the ref has not been built.
func (r *rehearsal) buildSources(ctx context.Context, statuses []api.ModuleStatus) error {
	for _, module := range r.ref.Modules {
		name := module.Document.Name
		status := findStatus(statuses, name)
		previous := r.built[name].Document
		isSettled := status.State == catalogue.StateOK || status.State == catalogue.StateFailed
		skipped := status.Suspended != "" || (status.Tree == module.Tree && isSettled)
		if skipped || previous.Source.Tree == module.Tree || slices.Contains(r.out.Builds, name) {
			continue
		}
		manifest, exact := predictManifest(module, previous)
		manifest.Source = schema.Source{Repository: r.out.Repository, Path: module.Path, Commit: r.ref.Commit, Tree: module.Tree}
		if !exact {
			r.out.Estimated = append(r.out.Estimated, name)
		}
		if previous.Module == "" {
			if err := builds.RehearseRenames(ctx, r.c.Tx, manifest, r.ref.Removed); err != nil {
				return err
			}
		}
		if err := r.record(ctx, manifest); err != nil {
			return err
		}
	}
	return nil
}

// buildRemaining predicts the builds that the earlier steps have made necessary, such as those on a new base image.
func (r *rehearsal) buildRemaining(ctx context.Context) error {
	for count := -1; count < len(r.out.Builds); {
		count = len(r.out.Builds)
		statuses, err := r.builds.Statuses(ctx, r.c.Tx)
		if err != nil {
			return err
		}
		if err := r.buildSources(ctx, statuses); err != nil {
			return err
		}
		for _, m := range statuses {
			if r.needsRebuild(m) {
				if err := r.record(ctx, predictRebuild(r.built[m.Module].Document)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// needsRebuild reports whether a module is behind for another reason than its source. What other repositories already have to
// build is not part of the plan.
func (r *rehearsal) needsRebuild(m api.ModuleStatus) bool {
	if m.State != catalogue.StateBehind || m.Digest == "" || slices.Contains(r.out.Builds, m.Module) || slices.Contains(r.ref.Removed, m.Module) {
		return false
	}
	isOwn := m.Repository == r.out.Repository && m.Environment == ""
	return slices.ContainsFunc(m.Reasons, func(reason api.Reason) bool {
		return reason.Code != catalogue.SourceChanged && (isOwn || !slices.Contains(findStatus(r.before, m.Module).Reasons, reason))
	})
}

func (r *rehearsal) record(ctx context.Context, manifest schema.Manifest) error {
	text, err := schema.Canonical(manifest)
	if err != nil {
		return err
	}
	digest := schema.Digest(append(text, "predicted"...)) // manifests are cached by digest, so no build may have this one
	if err := inventory.RecordManifest(ctx, r.c.Tx, digest, manifest, r.built[manifest.Module].Build); err != nil {
		return err
	}
	r.out.Builds = append(r.out.Builds, manifest.Module)
	return inventory.InvalidateUsers(ctx, r.c.Context, r.c.Tx, manifest.Module)
}

func (r *rehearsal) applyMeshFile(ctx context.Context, prune bool) error {
	if r.ref.MeshFile == nil {
		return nil
	}
	plan, err := state.Rehearse(ctx, r.c, &builds.MeshFile{Repository: r.out.Repository, Document: r.ref.MeshFile, Encrypted: r.ref.Encrypted}, prune)
	if refusal, refused := errors.AsType[*api.Error](err); refused {
		r.out.Problems = append(r.out.Problems, "mesh.json: "+refusal.Message)
		return nil
	}
	for _, missing := range plan.Missing {
		r.out.Problems = append(r.out.Problems, "mesh.json: "+missing.Message+": "+missing.Remedy)
	}
	r.out.State = &api.StateOut{Changes: plan.Changes, Notes: plan.Notes, Kept: plan.Kept, Waiting: plan.Waiting}
	return err
}
