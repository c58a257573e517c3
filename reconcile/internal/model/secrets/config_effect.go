package secrets

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func isBuildVariable(document schema.Manifest, name string) bool {
	return slices.Contains(document.BuildVariables, name) || (document.BuildVariables != nil && buildrules.IsPublicVariable(name))
}

// unusedVariables returns those of the names that neither a container nor the build gets.
func unusedVariables(document schema.Manifest, names []string) []string {
	return slices.DeleteFunc(compose.UnusedVariables(document, names), func(name string) bool { return isBuildVariable(document, name) })
}

// shadowedVariables returns those of the names that a container takes from the mesh instead. It omits the variables that the
// module asks for by name, in its build or in its Compose file.
func shadowedVariables(document schema.Manifest, names []string) []string {
	if document.Compose != nil {
		document.Compose = &schema.BuiltCompose{} // an env file asks for no name
		names = compose.UnusedVariables(document, names)
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		takesFromMesh := func(r schema.Resource) bool { return r.TakesFromMesh(name) }
		return !slices.ContainsFunc(document.Resources, takesFromMesh) || isBuildVariable(document, name)
	})
}

// refuseIneffectiveVariables fails if a change sets a variable that has no effect on the module's newest build, nor on a deployed one.
// A variable may stay unused with the value that it has, because a Compose project's .env is imported whole.
func (s *Secrets) refuseIneffectiveVariables(ctx context.Context, c *extension.MethodContext, newest schema.Manifest, config storedConfig, in api.ConfigChangeIn) error {
	names := slices.Sorted(maps.Keys(in.Set))
	var shadowed, unused []string
	if !c.Parent.Config.AllowShadowed {
		shadowed = shadowedVariables(newest, names)
	}
	if !c.Parent.Config.AllowUnused && !in.Previews { // each preview has its own Compose file
		unused = slices.DeleteFunc(unusedVariables(newest, names), func(name string) bool {
			old, err := s.openVariable(in.Module, name, config[name])
			return err == nil && old == in.Set[name]
		})
	}
	if len(shadowed)+len(unused) == 0 {
		return nil
	}
	deployed, err := s.readDeployedManifests(ctx, c.Tx, in.Module)
	if err != nil {
		return err
	}
	for _, document := range deployed {
		shadowed = shadowedVariables(document, shadowed)
		unused = unusedVariables(document, unused)
	}
	switch {
	case len(shadowed) > 0:
		return shadowedError(in.Module, newest, shadowed)
	case len(unused) > 0:
		return unusedError(in.Module, unused)
	}
	return nil
}

// refuseBuiltVariables fails if a change would reach only the environment, although the Compose file also uses the variable for an
// image, a port or the like. A credential can always be changed, because its value does not belong in module.json.
func (s *Secrets) refuseBuiltVariables(ctx context.Context, c *extension.MethodContext, mesh compose.Mesh, config storedConfig, in api.ConfigChangeIn) error {
	newest := mesh.Manifests[in.Module]
	if newest.Document.Compose == nil || c.Parent.Config.AllowUnused || in.Previews {
		return nil
	}
	built, err := inventory.BuildVariables(ctx, c.Tx, in.Module, newest.Digest)
	if err != nil {
		return err
	}
	for _, name := range built {
		value, isSet := in.Set[name]
		if !isSet || isBuildVariable(newest.Document, name) || buildrules.IsPasswordVariable(name) {
			continue
		}
		if old, err := s.openVariable(in.Module, name, config[name]); err == nil && old == value {
			continue
		}
		return &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("nothing was stored: %s also decides what is built, and the config changes no image, port or build argument", name),
			Remedy:  fmt.Sprintf("to change both, run in the project's directory: mesh launch --plain %s=VALUE", name),
		}
	}
	return nil
}

func (s *Secrets) readDeployedManifests(ctx context.Context, q extension.Queryer, module string) (map[string]schema.Manifest, error) {
	if s.config.DeployedManifests == nil {
		return map[string]schema.Manifest{}, nil
	}
	digests, err := s.config.DeployedManifests(ctx, q, module)
	if err != nil {
		return nil, err
	}
	return inventory.Documents(ctx, q, digests)
}

const maxListedVariables = 10

func shadowedError(module string, document schema.Manifest, names []string) error {
	var lines []string
	for _, name := range names {
		i := slices.IndexFunc(document.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) })
		lines = append(lines, fmt.Sprintf("%q: %.100q", name, document.Resources[i].Env[name]))
	}
	return &api.Error{
		Code: api.CodeConflict,
		Message: fmt.Sprintf("nothing was stored: %s would have no effect, because %s takes it from a provision, a secret or a route",
			shortlist.Join(names, ", ", maxListedVariables), module),
		Remedy: fmt.Sprintf(`leave it out, or remove %s from "env" in module.json, deploy or build that, and run mesh config set %s %s=VALUE`,
			shortlist.Join(lines, ", ", maxListedVariables), module, names[0]),
	}
}

func unusedError(module string, names []string) error {
	return &api.Error{
		Code: api.CodeConflict,
		Message: fmt.Sprintf("nothing was stored: %s would have no effect, because the Compose file of %s gives it to no container",
			shortlist.Join(names, ", ", maxListedVariables), module),
		Remedy: strings.Join([]string{
			fmt.Sprintf("leave it out, or use ${%s} in a service's environment, and deploy or build that first", names[0]),
			fmt.Sprintf("if it decides an image, a port or a build argument: mesh launch --plain %s=VALUE", names[0]),
		}, "\n"),
	}
}
