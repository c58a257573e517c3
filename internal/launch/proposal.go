package launch

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Plan is what a launch has decided, before it changes anything.
type Plan struct {
	*schema.Proposal
	Grants   []string // access to the node that an operator must grant first
	Source   Source
	LocalDir string // where the generated files are written; empty if the mesh keeps them
	Exists   bool   // the mesh has a module of this name
	// Replaces describes the other source that has the module's name, if any. The caller must then have the name typed.
	Replaces string
	// Lacking lists the Grants that neither the options nor the mesh have. The caller must not apply such a plan.
	Lacking []string

	newGrants   []string // see [Options.Grants]
	staleGrants []string // were given to the source that is replaced
}

// AllowLacking adds the lacking grants to those that the operator allows.
func (p *Plan) AllowLacking() { p.newGrants, p.Lacking = slices.Concat(p.newGrants, p.Lacking), nil }

// Supply adds the value of a missing variable to the config.
func (p *Plan) Supply(name, value string) {
	p.Config[name], p.Missing = value, without(p.Missing, []string{name})
}

// Actions returns the permissions that storing and authorizing the plan needs.
func (p *Plan) Actions() (actions []string) {
	for action, isNeeded := range map[string]bool{
		api.SnapshotPut.Action:       p.Source.files != nil || len(p.Files) > 0,
		api.ConfigChange.Action:      len(p.Config)+len(p.Missing) > 0,
		api.ModuleGrantChange.Action: len(p.Lacking)+len(p.newGrants)+len(p.staleGrants) > 0,
		api.ModuleAccept.Action:      p.Replaces != "",
		api.RepositoryRemove.Action:  p.Replaces != "",
		api.RepositoryRefresh.Action: true,
	} {
		if isNeeded {
			actions = append(actions, action)
		}
	}
	slices.Sort(actions)
	return actions
}
