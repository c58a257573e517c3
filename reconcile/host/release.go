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

// lastGoodRelease is the version of a module that was last applied completely on this node. A failed update
// rolls back to it.
type lastGoodRelease struct {
	Manifest  string             `json:"manifest,omitempty"` // digest of the module's manifest; "" if unknown
	Resources []lastGoodResource `json:"resources"`
	// Earlier holds the specs of the containers and services of earlier working versions, newest first.
	Earlier []string `json:"earlier,omitempty"`
}

// maxEarlierSpecs bounds [lastGoodRelease.Earlier].
const maxEarlierSpecs = 64

// succeed records in r what has worked before it. previous may be nil.
func (r *lastGoodRelease) succeed(previous *lastGoodRelease) {
	if previous == nil {
		return
	}
	for _, old := range previous.Resources {
		isReplaced := r.findResource(old.Resource.ID).Spec != old.Spec
		if isContainerOrService(old.Resource.Type) && isReplaced && !slices.Contains(previous.Earlier, old.Spec) {
			r.Earlier = append(r.Earlier, old.Spec)
		}
	}
	r.Earlier = append(r.Earlier, previous.Earlier...)
	r.Earlier = r.Earlier[:min(len(r.Earlier), maxEarlierSpecs)]
}

// returnsTo reports whether w has worked before r, as after a rollback or the stop of a restore.
func (r *lastGoodRelease) returnsTo(w DesiredResource) bool {
	return r != nil && slices.Contains(r.Earlier, w.Spec)
}

// lastGoodResource is one resource of a module's last working version. It is stored as declared, so its
// secrets are still sealed.
type lastGoodResource struct {
	Resource schema.Resource `json:"resource"`
	Spec     string          `json:"spec"`
	Trigger  string          `json:"trigger,omitempty"`
}

func newLastGoodRelease(manifest string, wanted []DesiredResource) *lastGoodRelease {
	r := &lastGoodRelease{Manifest: manifest}
	for _, w := range wanted {
		r.Resources = append(r.Resources, lastGoodResource{Resource: w.Resource, Spec: w.Spec, Trigger: w.Trigger})
	}
	return r
}

// findResource returns the resource with the given id, or the zero value if r is nil or has no such resource.
func (r *lastGoodRelease) findResource(id string) lastGoodResource {
	if r != nil {
		for _, released := range r.Resources {
			if released.Resource.ID == id {
				return released
			}
		}
	}
	return lastGoodResource{}
}

// hasIdenticalResource reports whether r has resource w with the same definition and restart triggers.
func (r *lastGoodRelease) hasIdenticalResource(w DesiredResource) bool {
	released := r.findResource(w.ID)
	return released.Spec != "" && released.Spec == w.Spec && released.Trigger == w.Trigger
}

// lastGoodStore persists the last working version of each module, in one file per module. The values that it
// returns are shared, so callers must not modify them.
type lastGoodStore struct {
	dir string

	mu       sync.Mutex
	byModule map[string]*lastGoodRelease
}

// openLastGoodStore loads each module's last working version from disk. If upToDate is false, the files may
// be stale, so it deletes them and returns an empty store. The host later reconstructs missing or damaged
// entries from the machine's state.
func openLastGoodStore(layout Layout, upToDate bool) (*lastGoodStore, error) {
	s := &lastGoodStore{dir: layout.statePath("releases"), byModule: map[string]*lastGoodRelease{}}
	if !upToDate {
		return s, os.RemoveAll(s.dir)
	}
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		var r lastGoodRelease
		if module, ok := strings.CutSuffix(entry.Name(), ".json"); ok && files.ReadJSON(s.filePath(module), &r) == nil {
			s.byModule[module] = &r
		}
	}
	return s, nil
}

func (s *lastGoodStore) filePath(module string) string { return filepath.Join(s.dir, module+".json") }

func (s *lastGoodStore) get(module string) *lastGoodRelease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byModule[module]
}

func (s *lastGoodStore) releasesByModule() map[string]*lastGoodRelease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byModule)
}

// findResource returns a resource from the last working version of its module, or the zero value.
func (s *lastGoodStore) findResource(id string) lastGoodResource {
	return s.get(schema.ModuleOf(id)).findResource(id)
}

// allResources returns the resources of every module's last working version.
func (s *lastGoodStore) allResources() []schema.Resource {
	var all []schema.Resource
	for _, r := range s.releasesByModule() {
		for _, released := range r.Resources {
			all = append(all, released.Resource)
		}
	}
	return all
}

func (s *lastGoodStore) saveRelease(module string, r *lastGoodRelease) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.succeed(s.byModule[module])
	return s.store(module, r)
}

// replace makes r the last working version again, as it was.
func (s *lastGoodStore) replace(module string, r *lastGoodRelease) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store(module, r)
}

func (s *lastGoodStore) store(module string, r *lastGoodRelease) error {
	if reflect.DeepEqual(s.byModule[module], r) {
		return nil
	}
	s.byModule[module] = r
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return files.WriteJSON(s.filePath(module), r)
}

func (s *lastGoodStore) remove(module string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byModule, module)
	if err := os.Remove(s.filePath(module)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// manifestDigests maps each module's name to the manifest digest of its last working version. It omits
// modules that have a resource in blockedResources. Such a module was only partly rolled back, so it runs a
// mix of two versions.
func (s *lastGoodStore) manifestDigests(blockedResources map[string]blockedDefinition) map[string]string {
	digests := map[string]string{}
	for module, r := range s.releasesByModule() {
		if r.Manifest != "" {
			digests[module] = r.Manifest
		}
	}
	for id := range blockedResources {
		delete(digests, schema.ModuleOf(id))
	}
	return digests
}

// filterByModule returns the resources of one module.
func filterByModule(wanted []DesiredResource, module string) []DesiredResource {
	var matching []DesiredResource
	for _, w := range wanted {
		if schema.ModuleOf(w.ID) == module {
			matching = append(matching, w)
		}
	}
	return matching
}

func findResourceByID(wanted []DesiredResource, id string) (DesiredResource, bool) {
	at := slices.IndexFunc(wanted, func(w DesiredResource) bool { return w.ID == id })
	if at < 0 {
		return DesiredResource{}, false
	}
	return wanted[at], true
}

func isContainerOrService(kind string) bool {
	return kind == schema.TypeContainer || kind == schema.TypeService
}
