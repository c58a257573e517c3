package builds

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// CheckPromotion returns the reason why a module cannot take the artifacts of an environment's manifest, or nil.
func (b *Builds) CheckPromotion(ctx context.Context, q extension.Queryer, module string, promotion api.Promotion) error {
	index, err := b.fillIndex(ctx, q, newModuleIndex([]string{module}, false))
	if err != nil {
		return err
	}
	_, err = promoter{q, b.config.Secrets, promotion}.planJob(ctx, index.getOrCreate(module))
	return err
}

// plannedJobs returns the jobs for a request, or the one of its deploy's promotion. deploy may be nil.
func (b *Builds) plannedJobs(ctx context.Context, q inventory.Queryer, index *moduleIndex, in api.BuildRequestIn, deploy *parent.Build) ([]plannedJob, error) {
	if deploy == nil || deploy.Promotion == nil {
		return b.jobsForBuildRequest(index, in)
	}
	job, err := promoter{q, b.config.Secrets, *deploy.Promotion}.planJob(ctx, index.getOrCreate(in.Modules[0]))
	return []plannedJob{job}, err
}

// promoter checks a promotion, and plans its job.
type promoter struct {
	q       inventory.Queryer
	secrets *secrets.Secrets
	api.Promotion
}

func (p promoter) planJob(ctx context.Context, m *moduleBuildState) (none plannedJob, _ error) {
	found, err := inventory.FindManifest(ctx, p.q, p.Module, p.Manifest)
	if err != nil {
		return none, err
	}
	from := found.Document
	if err := p.checkFits(m, from); err != nil {
		return none, err
	}
	promote := &schema.Promotion{Environment: p.Environment, Digest: p.Manifest}
	if promote.VariableIDs, err = p.matchVariables(ctx, m.name, from); err != nil {
		return none, err
	}
	result, err := store.Value[schema.Result](ctx, p.q, "read the build of "+p.Module, `
SELECT coalesce((SELECT result FROM mesh.builds WHERE module = $1 AND digest = $2 AND outcome = 'built' ORDER BY requested_at DESC LIMIT 1), '{}')`,
		p.Module, p.Manifest)
	if err != nil {
		return none, err
	}
	promote.Provenance = result.Provenance
	promote.Toolchains = result.Toolchains
	return plannedJob{
		Job: schema.Job{
			Schema: schema.Version, ID: newBuildID(), Repository: m.repository, Path: m.path, Ref: from.Source.Commit,
			Module: m.name, Recipe: recipe.Version, Promote: promote,
		},
		recipe: from.Recipe, commit: m.source.Commit, tree: m.source.Tree,
	}, nil
}

func (p promoter) checkFits(m *moduleBuildState, from schema.Manifest) error {
	refuse := func(remedy, format string, args ...any) error {
		return &api.Error{Code: api.CodeBlocked, Message: fmt.Sprintf(format, args...), Remedy: remedy}
	}
	instead := "build the commit for production instead: mesh deploy " + m.name + " --commit " + from.Source.Commit
	switch {
	case m.source.State != catalogue.StateOK && m.source.State != catalogue.StateInvalid:
		return refuse("mesh why "+m.name, "production's ref has no usable source of %s", m.name)
	case from.Source.Repository != m.repository || from.Source.Path != m.path:
		return refuse("merge the move, and deploy "+m.name, "%s was built from another repository or directory than %s has", p.Module, m.name)
	case from.URL != "":
		return refuse(instead, "%s was built with its own address, %s, in a build argument", p.Module, from.URL)
	case m.targets == nil || len(m.nodes) == 0:
		return nil
	}
	for _, platform := range m.targets.Required {
		if !schema.ArtifactsRunOn(from.Artifacts, platform) {
			return refuse(instead, "%s was not built for %s, which a node of %s needs", p.Module, platform, m.name)
		}
	}
	return nil
}

// matchVariables returns the IDs of production's build variables, if they have the values that the environment's build got.
func (p promoter) matchVariables(ctx context.Context, module string, from schema.Manifest) (map[string]string, error) {
	if from.BuildVariables == nil {
		return nil, nil
	}
	theirs, err := p.openVariables(ctx, from)
	if err != nil {
		return nil, err
	}
	if changed := differingKeys(variableIDs(theirs), from.VariableIDs, func(a, b string) bool { return a == b }); changed != "" {
		return nil, &api.Error{
			Code: api.CodeBlocked, Message: p.Module + " was built with other values of " + changed + " than its config has now",
			Remedy: "mesh deploy " + p.Module + " --keep-build, then promote it again",
		}
	}
	own, err := p.openVariables(ctx, schema.Manifest{Module: module, BuildVariables: from.BuildVariables, Source: schema.Source{Repository: from.Source.Repository}})
	if err != nil {
		return nil, err
	}
	if differing := differingKeys(own, theirs, func(a, b schema.BuildVariable) bool { return a.Value == b.Value }); differing != "" {
		return nil, &api.Error{
			Code: api.CodeBlocked, Message: "the build variables of " + module + " and " + p.Module + " differ: " + differing,
			Remedy: "give both the same values, or build the commit for production: mesh deploy " + module + " --commit " + from.Source.Commit,
		}
	}
	return variableIDs(own), nil
}

func (p promoter) openVariables(ctx context.Context, m schema.Manifest) (map[string]schema.BuildVariable, error) {
	mesh, err := inventory.MeshOf(ctx, p.q, "")
	if err != nil {
		return nil, err
	}
	selection, err := selectBuildVariables(ctx, p.q, mesh, m)
	if err != nil {
		return nil, err
	}
	return p.secrets.OpenForBuild(selection)
}

func variableIDs(variables map[string]schema.BuildVariable) map[string]string {
	ids := map[string]string{}
	for name, v := range variables {
		ids[name] = v.ID
	}
	return ids
}

// differingKeys lists the keys that only one map has, or whose values differ.
func differingKeys[V any](a, b map[string]V, equal func(V, V) bool) string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return strings.Join(slices.DeleteFunc(slices.Compact(keys), func(key string) bool {
		first, inA := a[key]
		second, inB := b[key]
		return inA && inB && equal(first, second)
	}), ", ")
}
