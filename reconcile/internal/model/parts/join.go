package parts

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// Declaration returns the declaration that the set describes, without its hash. It drops the dependencies on resources that are absent.
func (s Set) Declaration() schema.Declaration {
	d := compose.Empty(s.Node)
	if sections := s.Part(Key{Kind: Sections}).orEmpty().Sections; sections != nil {
		d.Schema = sections.Schema
		d.Instances = sections.Instances
		d.Site = sections.Site
		d.Daemon = sections.Daemon
		maps.Copy(d.Host.Config, sections.Host.Config)
		maps.Copy(d.Host.Telemetry, sections.Host.Telemetry)
		maps.Copy(d.Host.Access, sections.Host.Access)
	}
	for _, p := range s.parts {
		maps.Copy(d.Host.Config, p.Config)
		d.Devices.Assignments = append(d.Devices.Assignments, p.Devices...)
	}
	sequence := s.orderLike()
	slices.SortStableFunc(d.Devices.Assignments, func(a, b json.RawMessage) int {
		return slices.Index(sequence.Allocations, allocationOf(a)) - slices.Index(sequence.Allocations, allocationOf(b))
	})
	d.Modules = s.Manifests()
	d.Resources = compose.Arrange(s.Resources(), sequence.Modules)
	return d
}

// Joined is a declaration whose resources are already encoded, which is most of the cost of hashing, signing and storing it.
// The caller may change any field but Resources.
type Joined struct {
	schema.Declaration
	encoded []byte
}

// Join returns [Set.Declaration] with its hash.
func (s Set) Join() Joined {
	j := Joined{Declaration: s.Declaration()}
	resources := make([]*resource, len(j.Resources))
	for i := range j.Resources {
		resources[i] = s.resource(j.Resources[i].ID).withAfter(j.Resources[i].After)
	}
	j.encoded = appendResources(nil, resources)
	j.Hash = schema.Digest(j.encode(schema.HashedContent(j.outline())))
	return j
}

// Canonical returns [schema.Canonical] of the declaration.
func (j Joined) Canonical() []byte { return j.encode(j.outline()) }

func (j Joined) outline() schema.Declaration {
	j.Resources = nil
	return j.Declaration
}

// encode inserts the resources into an outline. The fields that follow them cannot contain the placeholder.
func (j Joined) encode(outline any) []byte {
	const field = `"resources":`
	before, after, _ := bytes.CutLast(canonical(outline), []byte(field+"[]"))
	return slices.Concat(before, []byte(field), j.encoded, after)
}
