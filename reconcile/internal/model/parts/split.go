package parts

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// Split returns the parts of a declaration and of the assignments that it was composed from.
func Split(d schema.Declaration, assignments []api.Assignment) (Set, error) {
	nodeParts, err := splitSections(d)
	if err != nil {
		return Set{}, fmt.Errorf("split the declaration of node %s: %w", d.Node, err)
	}
	moduleParts, err := splitModules(d, assignments)
	if err != nil {
		return Set{}, fmt.Errorf("split the declaration of node %s: %w", d.Node, err)
	}
	return NewSet(d.Node, append(nodeParts, moduleParts...)...), nil
}

// splitModules returns the modules, the grants and the order.
func splitModules(d schema.Declaration, assignments []api.Assignment) (all []*Part, _ error) {
	modules := map[string]*Part{}
	module := func(name string) *Part {
		if modules[name] == nil {
			modules[name] = &Part{Key: Key{Module, name}}
		}
		return modules[name]
	}
	for name, manifest := range d.Modules {
		module(name).Manifest = manifest
	}
	for _, a := range assignments {
		a.Node = ""
		a.Settings = maps.Clone(a.Settings)
		a.Bindings = maps.Clone(a.Bindings)
		module(a.Module).Assignment = &a
	}
	var sequence order
	for _, text := range d.Devices.Assignments {
		var assigned schema.DeviceAssignment
		if err := json.Unmarshal(text, &assigned); err != nil {
			return nil, fmt.Errorf("decode a device assignment: %w", err)
		}
		owner := module(assigned.Module)
		owner.Devices = append(owner.Devices, text)
		sequence.Allocations = append(sequence.Allocations, assigned.AllocationID)
	}
	for i := range d.Resources {
		r, err := newResource(&d.Resources[i])
		if err != nil {
			return nil, err
		}
		name := schema.ModuleOf(r.ID)
		if !slices.Contains(sequence.Modules, name) {
			sequence.Modules = append(sequence.Modules, name)
		}
		if _, isGrant := schema.ParseGrantID(r.ID); isGrant {
			all = append(all, newPart(header{Key: Key{Grant, r.ID}}, []*resource{r}))
			continue
		}
		owner := module(name)
		owner.resources = append(owner.resources, r)
	}
	for _, p := range modules {
		all = append(all, newPart(p.header, p.resources))
	}
	return append(all, sequence.part()), nil
}

// splitSections returns the records of data, the addresses and the remaining sections.
func splitSections(d schema.Declaration) (all []*Part, _ error) {
	if _, err := schema.Canonical([]any{d.Host, d.Devices, d.Instances, d.Daemon}); err != nil { // plugins supply these
		return nil, err
	}
	addresses := map[string]json.RawMessage{}
	others := map[string]json.RawMessage{}
	for key, value := range d.Host.Config {
		module, isRecord := datageneration.ModuleOfKey(key)
		switch {
		case isRecord:
			all = append(all, newPart(header{Key: Key{Data, module}, Config: map[string]json.RawMessage{key: value}}, nil))
		case key == schema.ConfigArtifactStore, key == schema.ConfigBroker:
			addresses[key] = value
		default:
			others[key] = value
		}
	}
	all = append(all, newPart(header{Key: Key{Kind: Addresses}, Config: addresses}, nil))
	sections := schema.Declaration{Schema: d.Schema, Host: d.Host, Instances: d.Instances, Site: d.Site, Daemon: d.Daemon}
	sections.Host.Config = others
	if !bytes.Equal(canonical(sections), emptySections) {
		all = append(all, newPart(header{Key: Key{Kind: Sections}, Sections: &sections}, nil))
	}
	return all, nil
}

// emptySections need no part.
var emptySections = canonical(compose.Empty(""))
