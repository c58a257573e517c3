package splice

import (
	"reflect"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/schema"
)

// searchLimit is how many earlier resources a new one is compared with. It bounds the work for a module whose replicas all differ.
const searchLimit = 4

// Compact is a state that shares its resources with other states. A resource takes about a kilobyte, and is usually equal on all
// the nodes of its module.
type Compact struct {
	Outline   State // everything but the resources
	resources []*schema.Resource
}

// Expand returns the complete state.
func (c Compact) Expand() State {
	s := c.Outline
	s.Resources = make([]schema.Resource, len(c.resources))
	for i, r := range c.resources {
		s.Resources[i] = *r
	}
	return s
}

// Select returns the state with only the resources of some modules, and all grants.
func (c Compact) Select(modules ...string) State {
	c.resources = filter(c.resources, func(r **schema.Resource) bool {
		_, isGrant := schema.ParseGrantID((*r).ID)
		return isGrant || slices.Contains(modules, schema.ModuleOf((*r).ID))
	})
	return c.Expand()
}

// Compactor stores equal resources once. Its zero value is ready for concurrent use.
type Compactor struct {
	mu   sync.Mutex
	byID map[string][]*schema.Resource
}

// Compact returns s with the resources that the compactor already has in place of its own.
func (c *Compactor) Compact(s State) Compact {
	compact := Compact{Outline: s, resources: make([]*schema.Resource, len(s.Resources))}
	compact.Outline.Resources = nil
	for i := range s.Resources {
		compact.resources[i] = c.share(&s.Resources[i])
	}
	return compact
}

func (c *Compactor) share(r *schema.Resource) *schema.Resource {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.byID[r.ID]
	for _, other := range known[max(0, len(known)-searchLimit):] {
		if other.Image == r.Image && reflect.DeepEqual(other, r) {
			return other
		}
	}
	if c.byID == nil {
		c.byID = map[string][]*schema.Resource{}
	}
	added := new(*r) // a pointer into the state would retain all its resources
	c.byID[r.ID] = append(known, added)
	return added
}
