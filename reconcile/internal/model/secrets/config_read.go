package secrets

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func (s *Secrets) getVariable(ctx context.Context, c *extension.MethodContext, in api.ConfigGetIn) (out api.ConfigValue, _ error) {
	_, config, err := readCurrentConfig(ctx, c.Tx, in.ConfigRef)
	if err != nil {
		return out, err
	}
	stored, exists := config[in.Name]
	if !exists {
		return out, noVariableError(in.ConfigRef, in.Name)
	}
	out.Value, err = s.openVariable(compose.ConfigOwner(in.ConfigRef), in.Name, stored)
	return out, err
}

func noVariableError(config api.ConfigRef, name string) error {
	name, _, _ = strings.Cut(name, "=") // the rest may be secret
	return &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no variable %.128s", compose.ConfigOwner(config), name), Remedy: "mesh config ls " + config.Module,
	}
}

// markPendingChanges compares a module's config with those that its nodes have.
func (s *Secrets) markPendingChanges(ctx context.Context, q extension.Queryer, module string, config storedConfig, out *api.Config) error {
	revisions, err := s.config.DeployedConfigs(ctx, q, module)
	if err != nil {
		return err
	}
	if len(revisions) == 0 {
		revisions = []int{0} // the empty config
	}
	for _, revision := range revisions {
		deployed, err := VariableIDs(ctx, q, module, revision)
		if err != nil {
			return err
		}
		for i, v := range out.Variables {
			// A variable that no container gets may leave nothing to deploy.
			out.Variables[i].Pending = v.Pending || (deployed[v.Name] != config[v.Name].ID && !v.Shadowed && !v.Unused)
		}
		for name := range deployed {
			if _, exists := config[name]; !exists && !slices.Contains(out.Removed, name) {
				out.Removed = append(out.Removed, name)
			}
		}
	}
	slices.Sort(out.Removed)
	return nil
}

// EachVariable calls visit for the variables of all current configs, with the values of the plain ones. id changes with the value.
func (s *Secrets) EachVariable(ctx context.Context, q extension.Queryer, visit func(config api.ConfigRef, v api.ConfigVariable, id string)) error {
	configs, err := store.Value[map[string]storedConfig](ctx, q, "read the current configs",
		`SELECT jsonb_object_agg(owner, variables) FROM mesh.configs JOIN mesh.current_configs USING (owner, revision)`)
	if err != nil {
		return err
	}
	for owner, config := range configs {
		module, _, previews := strings.Cut(owner, " ")
		for name, stored := range config {
			v := api.ConfigVariable{Name: name, Plain: stored.Plain}
			if v.Plain {
				if v.Value, err = s.openVariable(owner, name, stored); err != nil {
					return err
				}
			}
			visit(api.ConfigRef{Module: module, Previews: previews}, v, stored.ID)
		}
	}
	return nil
}
