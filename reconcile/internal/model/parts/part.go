package parts

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Kind specifies what a part holds.
type Kind string

// The kinds of part. The last three belong to the node, and have no name.
const (
	Module    Kind = "module"    // a module's manifest, resources, devices and assignment
	Grant     Kind = "grant"     // one login at a provider, named by its resource's ID
	Data      Kind = "data"      // the records of a module's data
	Addresses Kind = "addresses" // the node's access to the registry and the broker
	Sections  Kind = "sections"  // all else that belongs to no module
	Order     Kind = "order"     // the order of the modules and devices
)

// Key identifies a part within a node.
type Key struct {
	Kind Kind   `json:"kind"`
	Name string `json:"name,omitempty"`
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Kind, other.Kind), cmp.Compare(k.Name, other.Name))
}

// Part is immutable, and is shared by all nodes and releases that have it. Its methods accept nil, for a part that is absent.
type Part struct {
	header
	resources []*resource
	digest    string
	grant     schema.GrantID
}

// header has the stored fields of a part, apart from its resources.
type header struct {
	Key
	Manifest   string                     `json:"manifest,omitempty"`
	Assignment *api.Assignment            `json:"assignment,omitempty"` // without its node
	Devices    []json.RawMessage          `json:"devices,omitempty"`
	Config     map[string]json.RawMessage `json:"config,omitempty"` // entries of [schema.HostSection.Config]
	Sections   *schema.Declaration        `json:"sections,omitempty"`
	Order      *order                     `json:"order,omitempty"`
}

// resource is shared by all parts that have it, because it takes about a kilobyte and is usually equal on all nodes.
type resource struct {
	schema.Resource
	text string // canonical JSON
}

// newPart returns nil if the part would be empty.
func newPart(h header, resources []*resource) *Part {
	hasModule := h.Manifest != "" || h.Assignment != nil || len(h.Devices)+len(resources) > 0
	if !hasModule && len(h.Config) == 0 && h.Sections == nil && h.Order == nil {
		return nil
	}
	p := &Part{header: h, resources: resources}
	p.digest = schema.Digest(p.Encode())
	return p.intern()
}

func (p *Part) intern() *Part {
	if p.Kind == Grant {
		p.grant, _ = schema.ParseGrantID(p.Name)
	}
	return knownParts.add(p.digest, p)
}

// Digest identifies the part. It is "" for nil.
func (p *Part) Digest() string {
	if p == nil {
		return ""
	}
	return p.digest
}

// Encode returns the stored form of the part.
func (p *Part) Encode() []byte {
	text := appendResources([]byte(`{"resources":`), p.resources)
	text = append(text, ',')
	return append(text, canonical(p.header)[1:]...)
}

// Decode reverses [Part.Encode].
func Decode(text []byte) (*Part, error) {
	var stored struct {
		header
		Resources []json.RawMessage `json:"resources"`
	}
	if err := jsonv2.Unmarshal(text, &stored); err != nil {
		return nil, err
	}
	p := &Part{header: stored.header, digest: schema.Digest(text)}
	for _, encoded := range stored.Resources {
		r, err := decodeResource(encoded)
		if err != nil {
			return nil, err
		}
		p.resources = append(p.resources, r)
	}
	return p.intern(), nil
}

func decodeResource(text []byte) (*resource, error) {
	r := knownResources.get(string(text))
	if r != nil {
		return r, nil
	}
	r = &resource{text: string(text)}
	if err := jsonv2.Unmarshal(text, &r.Resource); err != nil {
		return nil, err
	}
	return knownResources.add(r.text, r), nil
}

func newResource(value *schema.Resource) (*resource, error) {
	text, err := schema.Canonical(value)
	if err != nil {
		return nil, err
	}
	return decodeResource(text)
}

// withAfter returns the resource with other dependencies.
func (r *resource) withAfter(after []string) *resource {
	if slices.Equal(r.After, after) {
		return r
	}
	changed := &resource{Resource: r.Resource}
	changed.After = after
	changed.text = string(canonical(&changed.Resource))
	return changed
}

func appendResources(text []byte, resources []*resource) []byte {
	size := 2
	for _, r := range resources {
		size += len(r.text) + 1
	}
	text = append(slices.Grow(text, size), '[')
	for i, r := range resources {
		if i > 0 {
			text = append(text, ',')
		}
		text = append(text, r.text...)
	}
	return append(text, ']')
}

// canonical encodes a value that [Split] has accepted or [Decode] has returned, which cannot fail.
func canonical(value any) []byte {
	text, _ := schema.Canonical(value)
	return text
}

var absent Part

// orEmpty allows the fields of an absent part to be read.
func (p *Part) orEmpty() *Part { return cmp.Or(p, &absent) }
