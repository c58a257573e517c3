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

// find returns the zero value if r is nil or lacks the resource.
func (r *release) find(id string) releasedResource {
	if r != nil {
		for _, one := range r.Resources {
			if one.Resource.ID == id {
				return one
			}
		}
	}
	return releasedResource{}
}

// contains reports whether w is in the release unchanged.
func (r *release) contains(w Wanted) bool {
	one := r.find(w.ID)
	return one.Spec != "" && one.Spec == w.Spec && one.Trigger == w.Trigger
}

// releaseStore holds each module's release, in one file per module. A stored release is never modified.
type releaseStore struct {
	dir string

	mu       sync.Mutex
	byModule map[string]*release
}

// openReleases loads the stored releases, or discards them unless they are current. A release that is
// missing or damaged is inferred again from what runs.
func openReleases(layout Layout, current bool) (*releaseStore, error) {
	s := &releaseStore{dir: layout.state("releases"), byModule: map[string]*release{}}
	if !current {
		return s, os.RemoveAll(s.dir)
	}
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		var r release
		if module, ok := strings.CutSuffix(entry.Name(), ".json"); ok && files.ReadJSON(s.file(module), &r) == nil {
			s.byModule[module] = &r
		}
	}
	return s, nil
}

func (s *releaseStore) file(module string) string { return filepath.Join(s.dir, module+".json") }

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

// find returns a resource as its module's release has it.
func (s *releaseStore) find(id string) releasedResource { return s.get(moduleOf(id)).find(id) }

// resources returns the resources of all releases.
func (s *releaseStore) resources() []schema.Resource {
	var all []schema.Resource
	for _, r := range s.all() {
		for _, one := range r.Resources {
			all = append(all, one.Resource)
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
	return files.WriteJSON(s.file(module), r)
}

func (s *releaseStore) drop(module string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byModule, module)
	if err := os.Remove(s.file(module)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// manifests returns the known manifest digest of each release. It omits modules with a held resource,
// which run a mixture.
func (s *releaseStore) manifests(held map[string]held) map[string]string {
	digests := map[string]string{}
	for module, r := range s.all() {
		if r.Manifest != "" {
			digests[module] = r.Manifest
		}
	}
	for id := range held {
		delete(digests, moduleOf(id))
	}
	return digests
}

func moduleOf(id string) string {
	module, _, _ := strings.Cut(id, "/")
	return module
}

// ofModule returns the resources of one module.
func ofModule(wanted []Wanted, module string) []Wanted {
	var own []Wanted
	for _, w := range wanted {
		if moduleOf(w.ID) == module {
			own = append(own, w)
		}
	}
	return own
}

func findWanted(wanted []Wanted, id string) (Wanted, bool) {
	at := slices.IndexFunc(wanted, func(w Wanted) bool { return w.ID == id })
	if at < 0 {
		return Wanted{}, false
	}
	return wanted[at], true
}

// isProgram reports whether resources of a type run.
func isProgram(kind string) bool { return kind == schema.TypeContainer || kind == schema.TypeService }
