package host

import (
	"maps"
	"reflect"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
)

// ownedResourceStore records the resources that this host created. Every change is saved to disk.
type ownedResourceStore struct {
	layout   Layout
	complete bool // false if the store's file was lost or damaged, in which case items may lack some resources

	mu    sync.Mutex
	items map[string]ownedResource
}

func openOwnedResourceStore(layout Layout) *ownedResourceStore {
	items, complete := loadOwnedResources(layout)
	return &ownedResourceStore{layout: layout, complete: complete, items: items}
}

func (o *ownedResourceStore) all() map[string]ownedResource {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.items)
}

func (o *ownedResourceStore) get(id string) ownedResource {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.items[id]
}

func (o *ownedResourceStore) set(id string, item ownedResource) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if reflect.DeepEqual(o.items[id], item) {
		return nil
	}
	o.items[id] = item
	return files.WriteJSON(o.layout.statePath(ownedFile), o.items)
}

func (o *ownedResourceStore) remove(id string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.items[id]; !ok {
		return nil
	}
	delete(o.items, id)
	return files.WriteJSON(o.layout.statePath(ownedFile), o.items)
}

// hasPath reports whether this host created the given path for any resource.
func (o *ownedResourceStore) hasPath(name string) bool {
	for _, item := range o.all() {
		if item.Path == name {
			return true
		}
	}
	return false
}
