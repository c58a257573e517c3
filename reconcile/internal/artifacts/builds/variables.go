package builds

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// selectBuildVariables returns the variables that a build of m's source may get. Private ones are withheld from a preview, whose
// code nobody has reviewed, and from a repository that has taken the module's name until an operator accepts that.
func selectBuildVariables(ctx context.Context, q inventory.Queryer, mesh compose.Mesh, m schema.Manifest) (_ secrets.Selection, err error) {
	trusted := true
	if owner := mesh.DataRepository(m.Module); owner != "" {
		if trusted, err = isSameRepository(ctx, q, owner, m.Source.Repository); err != nil {
			return nil, err
		}
	}
	if m.Source.Environment != "" {
		if mesh.Environments == nil { // no environment has been built yet
			if mesh.Environments, err = inventory.EnvironmentsByModule(ctx, q); err != nil {
				return nil, err
			}
		}
		environment, known := mesh.Environments[m.Module]
		trusted = trusted && known && !environment.Preview
	}
	return secrets.SelectVariables(ctx, q, mesh, m.Module, func(name string) bool {
		return buildrules.IsPublicVariable(name) || (trusted && slices.Contains(m.BuildVariables, name))
	})
}

// variablesForJob returns [schema.BuildAccess.Variables]. module is from the watched ref, but the job may rebuild the deployed
// commit, which can list other variables. The builder uses only those of the commit that it builds.
func (b *Builds) variablesForJob(ctx context.Context, q inventory.Queryer, job schema.Job, module *schema.Module) (map[string]schema.BuildVariable, error) {
	var deployed schema.Manifest
	if b.config.Deployed != nil && api.IsCommitHash(job.Ref) {
		digest, err := b.config.Deployed(ctx, q, job.Module)
		if err != nil {
			return nil, err
		}
		documents, err := inventory.Documents(ctx, q, []string{digest})
		if err != nil {
			return nil, err
		}
		deployed = documents[digest]
	}
	if module.BuildVariables == nil && deployed.BuildVariables == nil {
		return nil, nil
	}
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	selection, err := selectBuildVariables(ctx, q, mesh, schema.Manifest{
		Module: job.Module, BuildVariables: slices.Concat(module.BuildVariables, deployed.BuildVariables),
		Source: schema.Source{Repository: job.Repository, Environment: job.Environment},
	})
	if err != nil {
		return nil, err
	}
	return b.config.Secrets.OpenForBuild(selection)
}

// configNamesForJob returns [schema.BuildAccess.ConfigNames], which only the build of a Dockerfile uses.
func configNamesForJob(ctx context.Context, q inventory.Queryer, job schema.Job, module *schema.Module) ([]string, error) {
	isImage := func(a schema.Artifact) bool { return a.Kind == schema.KindImage }
	if !slices.ContainsFunc(slices.Collect(maps.Values(module.Artifacts)), isImage) {
		return nil, nil
	}
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	all, err := secrets.SelectVariables(ctx, q, mesh, job.Module, func(string) bool { return true })
	return slices.Sorted(maps.Keys(all)), err
}

// ChangedVariables returns the build variables whose values in the config differ from those that a manifest was built with, and
// the manifest's commit.
func ChangedVariables(ctx context.Context, q inventory.Queryer, digest string) (names []string, commit string, _ error) {
	documents, err := inventory.Documents(ctx, q, []string{digest})
	if err != nil {
		return nil, "", err
	}
	m := documents[digest]
	changed, err := changedVariablesByModule(ctx, q, []schema.Manifest{m})
	return changed[m.Module], m.Source.Commit, err
}

func changedVariablesByModule(ctx context.Context, q inventory.Queryer, manifests []schema.Manifest) (map[string][]string, error) {
	if manifests = slices.DeleteFunc(manifests, func(m schema.Manifest) bool { return m.BuildVariables == nil }); len(manifests) == 0 {
		return nil, nil
	}
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	changed := map[string][]string{}
	for _, m := range manifests {
		current, err := selectBuildVariables(ctx, q, mesh, m)
		if err != nil {
			return nil, err
		}
		names := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(m.VariableIDs))
		slices.Sort(names)
		changed[m.Module] = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return current.ID(name) == m.VariableIDs[name] })
	}
	return changed, nil
}

// markChangedVariables records the modules that were built with other variables than their config has now.
func markChangedVariables(ctx context.Context, q inventory.Queryer, index *moduleIndex, rows map[string]inventory.ManifestRow) error {
	var manifests []schema.Manifest
	for _, row := range rows {
		if row.Document.BuildVariables != nil {
			manifests = append(manifests, row.Document)
		}
	}
	changed, err := changedVariablesByModule(ctx, q, manifests)
	if err != nil {
		return err
	}
	for module, names := range changed {
		index.modules[module].manifest.ChangedVariables = names
	}
	return nil
}
