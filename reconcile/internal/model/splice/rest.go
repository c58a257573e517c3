package splice

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/schema"
)

// Only returns the part of s that a release needs: some modules, the grants that match, and the addresses of the registry
// and the broker.
func (s State) Only(modules []string, match func(schema.GrantID) bool) State {
	part := State{Node: s.Node, Modules: map[string]string{}}.WithRegistry(s)
	part.Resources = filter(s.Resources, func(r *schema.Resource) bool {
		if grant, isGrant := schema.ParseGrantID(r.ID); isGrant {
			return match(grant)
		}
		return slices.Contains(modules, schema.ModuleOf(r.ID))
	})
	for _, module := range modules {
		if s.Has(module) {
			part.Modules[module] = s.Modules[module]
		}
		part = part.withRecords(s, module)
	}
	return part
}

// On returns a part of a node's state for another node.
func (s State) On(node string) State {
	s.Node = node
	s.Assignments = slices.Clone(s.Assignments)
	for i := range s.Assignments {
		s.Assignments[i].Node = node
	}
	return s
}

// withRecords copies what belongs to a module besides its manifest and resources.
func (s State) withRecords(from State, module string) State {
	s.Devices.Assignments = replace(s.Devices.Assignments, from.Devices.Assignments,
		func(text *json.RawMessage) bool { return deviceOwner(*text) == module })
	return s.WithAssignment(from, module).WithDataGeneration(from, module)
}

func sameRecords(a, b State, module string) bool {
	return same(State{}.withRecords(a, module), State{}.withRecords(b, module))
}

// WithSections returns s with everything that belongs to no module as it is in from.
func (s State) WithSections(from State) State {
	config := map[string]json.RawMessage{}
	for key, value := range from.Host.Config {
		if _, owned := datageneration.ModuleOfKey(key); !owned {
			config[key] = value
		}
	}
	for key, value := range s.Host.Config {
		if _, owned := datageneration.ModuleOfKey(key); owned {
			config[key] = value
		}
	}
	s.Schema = from.Schema
	s.Host = from.Host
	s.Host.Config = config
	s.Instances = from.Instances
	s.Site = from.Site
	s.Daemon = from.Daemon
	return s
}

// ChangedSections returns the argument for [State.WithSections] that takes last to next, or nil if they agree.
func ChangedSections(last, next State) *State {
	sections := State{}.WithSections(next)
	if same(State{}.WithSections(last), sections) {
		return nil
	}
	return &sections
}

// Rest holds the differences between two states of a node that change no replica there: the grants, and the records of
// unchanged modules.
type Rest struct {
	Grants  []string `json:"grants,omitempty"`
	Modules []string `json:"modules,omitempty"`
	From    State    `json:"from,omitzero"`
	To      State    `json:"to,omitzero"`
}

// RestOf returns what still differs between last and next after the changed modules have been copied.
func RestOf(last, next State, changed []string) Rest {
	grants := map[string]bool{}
	for _, state := range []State{last, next} {
		for _, id := range state.Grants(func(g schema.GrantID) bool { return !SameResource(last, next, g.String()) }) {
			grants[id] = true
		}
	}
	var rest Rest
	for _, module := range recordOwners(last, next) {
		if !slices.Contains(changed, module) && !sameRecords(last, next, module) {
			rest.Modules = append(rest.Modules, module)
			rest.From = rest.From.withRecords(last, module)
			rest.To = rest.To.withRecords(next, module)
		}
	}
	if len(grants) > 0 {
		differs := func(r *schema.Resource) bool { return grants[r.ID] }
		rest.Grants = slices.Sorted(maps.Keys(grants))
		rest.From.Resources = filter(last.Resources, differs)
		rest.To.Resources = filter(next.Resources, differs)
	}
	return rest
}

// recordOwners returns the modules whose records may differ between two states.
func recordOwners(a, b State) []string {
	owners := map[string]bool{}
	sameAssignments := reflect.DeepEqual(a.Assignments, b.Assignments)
	for _, state := range []State{a, b} {
		for key := range state.Host.Config {
			if module, owned := datageneration.ModuleOfKey(key); owned {
				owners[module] = true
			}
		}
		for _, text := range state.Devices.Assignments {
			owners[deviceOwner(text)] = true
		}
		if !sameAssignments {
			for _, assignment := range state.Assignments {
				owners[assignment.Module] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(owners))
}

// WithRest applies rest to s. It leaves alone the skipped modules, and whatever has changed since rest was computed.
func (s State) WithRest(rest Rest, skip func(module string) bool) State {
	for _, module := range rest.Modules {
		if !skip(module) && sameRecords(s, rest.From, module) {
			s = s.withRecords(rest.To, module)
		}
	}
	return s.WithGrants(rest.To, filter(rest.Grants, func(id *string) bool {
		grant, _ := schema.ParseGrantID(*id)
		return !skip(grant.Consumer) && !skip(grant.Provider) && SameResource(s, rest.From, *id)
	}))
}

// WithDependencies gives the modules that are as in composed its references to other modules' resources. [State.Arranged] drops such a
// reference while the other module is absent.
func (s State) WithDependencies(composed State) State {
	after := make(map[string][]string, len(composed.Resources))
	for i := range composed.Resources {
		after[composed.Resources[i].ID] = composed.Resources[i].After
	}
	result := s
	result.Resources = slices.Clone(s.Resources)
	for i := range result.Resources {
		r := &result.Resources[i]
		if wanted, found := after[r.ID]; found && !slices.Equal(r.After, wanted) && SameModule(s, composed, schema.ModuleOf(r.ID)) {
			r.After = wanted
		}
	}
	return result
}
