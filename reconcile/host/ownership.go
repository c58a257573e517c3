package host

import (
	"maps"
	"reflect"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
)

// ownership records the resources that this host created. Every change is saved to disk.
type ownership struct {
	layout   Layout
	complete bool // false if earlier records were lost

	mu    sync.Mutex
	items map[string]ownedResource
}

func openOwnership(layout Layout) *ownership {
	items, complete := loadOwnedResources(layout)
	return &ownership{layout: layout, complete: complete, items: items}
}

func (o *ownership) all() map[string]ownedResource {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.items)
}

func (o *ownership) get(id string) ownedResource {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.items[id]
}

func (o *ownership) set(id string, item ownedResource) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if reflect.DeepEqual(o.items[id], item) {
		return nil
	}
	o.items[id] = item
	return files.WriteJSON(o.layout.statePath(ownedFile), o.items)
}

func (o *ownership) remove(id string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.items[id]; !ok {
		return nil
	}
	delete(o.items, id)
	return files.WriteJSON(o.layout.statePath(ownedFile), o.items)
}

// hasPath reports whether this host created a path, under any id.
func (o *ownership) hasPath(name string) bool {
	for _, item := range o.all() {
		if item.Path == name {
			return true
		}
	}
	return false
}
