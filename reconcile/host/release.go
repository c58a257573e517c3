package host

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// release is the version of a module that was last applied completely. A failed update returns to it.
type release struct {
	Manifest  string             `json:"manifest,omitempty"` // digest; "" if unknown
	Resources []releasedResource `json:"resources"`
}

// releasedResource is a resource as it was declared, so its secrets are still sealed.
type releasedResource struct {
	Resource schema.Resource `json:"resource"`
	Spec     string          `json:"spec"`
	Trigger  string          `json:"trigger,omitempty"`
}

func newRelease(manifest string, wanted []Wanted) *release {
	r := &release{Manifest: manifest}
	for _, w := range wanted {
		r.Resources = append(r.Resources, releasedResource{Resource: w.Resource, Spec: w.Spec, Trigger: w.Trigger})
	}
	return r
}

// findResource returns the zero value if r is nil or lacks the resource.
func (r *release) findResource(id string) releasedResource {
	if r != nil {
		for _, released := range r.Resources {
			if released.Resource.ID == id {
				return released
			}
		}
	}
	return releasedResource{}
}

// contains reports whether w is in the release unchanged.
func (r *release) contains(w Wanted) bool {
	released := r.findResource(w.ID)
	return released.Spec != "" && released.Spec == w.Spec && released.Trigger == w.Trigger
}

// releaseStore holds each module's release, in one file per module. A stored release is never modified.
type releaseStore struct {
	dir string

	mu       sync.Mutex
	byModule map[string]*release
}

// openReleases loads the stored releases, or discards them unless they are current. A missing or damaged
// release is later inferred from the machine's state.
func openReleases(layout Layout, current bool) (*releaseStore, error) {
	s := &releaseStore{dir: layout.statePath("releases"), byModule: map[string]*release{}}
	if !current {
		return s, os.RemoveAll(s.dir)
	}
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		var r release
		if module, ok := strings.CutSuffix(entry.Name(), ".json"); ok && files.ReadJSON(s.filePath(module), &r) == nil {
			s.byModule[module] = &r
		}
	}
	return s, nil
}

func (s *releaseStore) filePath(module string) string { return filepath.Join(s.dir, module+".json") }

func (s *releaseStore) get(module string) *release {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byModule[module]
}

func (s *releaseStore) all() map[string]*release {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byModule)
}

// findResource returns a resource as its module's release has it.
func (s *releaseStore) findResource(id string) releasedResource {
	return s.get(schema.ModuleOf(id)).findResource(id)
}

// allResources returns the resources of all releases.
func (s *releaseStore) allResources() []schema.Resource {
	var all []schema.Resource
	for _, r := range s.all() {
		for _, released := range r.Resources {
			all = append(all, released.Resource)
		}
	}
	return all
}

func (s *releaseStore) set(module string, r *release) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reflect.DeepEqual(s.byModule[module], r) {
		return nil
	}
	s.byModule[module] = r
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return files.WriteJSON(s.filePath(module), r)
}

func (s *releaseStore) remove(module string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byModule, module)
	if err := os.Remove(s.filePath(module)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// manifestDigests returns the known manifest digest of each release. It omits modules with a blocked
// definition, which run a mix of two versions.
func (s *releaseStore) manifestDigests(held map[string]blockedDefinition) map[string]string {
	digests := map[string]string{}
	for module, r := range s.all() {
		if r.Manifest != "" {
			digests[module] = r.Manifest
		}
	}
	for id := range held {
		delete(digests, schema.ModuleOf(id))
	}
	return digests
}

// filterByModule returns the resources of one module.
func filterByModule(wanted []Wanted, module string) []Wanted {
	var matching []Wanted
	for _, w := range wanted {
		if schema.ModuleOf(w.ID) == module {
			matching = append(matching, w)
		}
	}
	return matching
}

func findWanted(wanted []Wanted, id string) (Wanted, bool) {
	at := slices.IndexFunc(wanted, func(w Wanted) bool { return w.ID == id })
	if at < 0 {
		return Wanted{}, false
	}
	return wanted[at], true
}

// isProgram reports whether a resource type is a container or a service.
func isProgram(kind string) bool { return kind == schema.TypeContainer || kind == schema.TypeService }
