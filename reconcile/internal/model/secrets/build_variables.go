package secrets

import (
	"context"
	"maps"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Selection holds some variables of a module's current config by name, still encrypted.
type Selection map[string]ownedVariable

type ownedVariable struct {
	owner  string
	stored storedVariable
}

// SelectVariables returns the variables that a module's next release would get, and that wanted accepts.
func SelectVariables(ctx context.Context, q extension.Queryer, mesh compose.Mesh, module string, wanted func(name string) bool) (Selection, error) {
	owners := []string{module}
	if base := mesh.PreviewOf(module); base != "" {
		owners = []string{compose.ConfigOwner(api.ConfigRef{Module: base, Previews: true}), module}
	}
	selection := Selection{}
	for _, owner := range owners {
		config, err := readConfig(ctx, q, owner, mesh.Configs[owner])
		if err != nil {
			return nil, err
		}
		for name, stored := range config {
			selection[name] = ownedVariable{owner, stored}
		}
	}
	maps.DeleteFunc(selection, func(name string, _ ownedVariable) bool { return !wanted(name) })
	return selection, nil
}

// ID returns the random ID of a variable's value, or "" if it is not selected.
func (s Selection) ID(name string) string { return s[name].stored.ID }

// OpenForBuild decrypts a selection.
func (s *Secrets) OpenForBuild(selection Selection) (map[string]schema.BuildVariable, error) {
	opened := map[string]schema.BuildVariable{}
	for name, v := range selection {
		value, err := s.openVariable(v.owner, name, v.stored)
		if err != nil {
			return nil, err
		}
		opened[name] = schema.BuildVariable{ID: v.stored.ID, Value: value, Plain: v.stored.Plain}
	}
	return opened, nil
}
