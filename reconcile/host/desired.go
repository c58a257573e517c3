package host

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// DesiredResource is a declared resource with the hashes used to compare it with the observed state.
type DesiredResource struct {
	schema.Resource
	// Spec is a hash of the resource's definition. It uses paths as declared, without the Layout.Root prefix.
	// For a file resource, the hash covers path, content, mode and owner.
	Spec string
	// Trigger is a hash of this resource's dependencies. The resource is restarted when the hash changes. A
	// container depends on its mounted archives. A service depends on the resources in its restart-on list,
	// and on the archive with its executable.
	Trigger string
	// Content is a file's unsealed content. It is never saved in the host's state.
	Content []byte
	// Err is set if the resource cannot be planned, for example because a value was sealed for another node.
	Err error

	unsealed map[string][]byte // plaintext of Secrets; in memory only
	run      string            // for a job: the ID of the run
}

// withoutJobs returns the resources that an update applies. Jobs run only on command.
func withoutJobs(resources []schema.Resource) []schema.Resource {
	return slices.DeleteFunc(slices.Clone(resources), func(r schema.Resource) bool { return r.Type == schema.TypeJob })
}

// resourceResolver turns declared resources into desired ones, with their secrets unsealed.
type resourceResolver struct {
	*environment
	node     *nodeState
	releases *lastGoodStore
	secrets  *redactor
}

// resolveModule resolves one module's resources, without its jobs. Of the node's other resources it reads only those that their
// hashes depend on.
func (rr *resourceResolver) resolveModule(node []schema.Resource, module string, rollbacks map[string]rollbackReason) []DesiredResource {
	selected := resourcesOf(node, module)
	for at := 0; at < len(selected); at++ {
		for i := range node {
			other := &node[i]
			isSelected := func(r schema.Resource) bool { return r.ID == other.ID }
			if refersTo(&selected[at], other) && other.Type != schema.TypeJob && !slices.ContainsFunc(selected, isSelected) {
				selected = append(selected, *other)
			}
		}
	}
	wanted := filterByModule(rr.resolveResources(selected, node), module)
	_, rolledBack := rollbacks[module]
	for i, w := range wanted {
		if rolledBack && isContainerOrService(w.Type) {
			wanted[i].Spec = rr.releases.findResource(w.ID).Spec // use the stored hash: a recomputed one would differ if an env-file has changed
		}
	}
	return wanted
}

// refersTo reports whether the hashes of r depend on other.
func refersTo(r, other *schema.Resource) bool {
	isEnvFile := func(name string) bool { return path.Clean(name) == path.Clean(other.Path) }
	return restartsOn(r, other) || (other.Type == schema.TypeFile && slices.ContainsFunc(r.EnvFiles, isEnvFile))
}

// restartsOn reports whether a change of other restarts r.
func restartsOn(r, other *schema.Resource) bool {
	isArchive := other.Type == schema.TypeArchive
	switch r.Type {
	case schema.TypeService:
		return containsResourceID(r.RestartOn, r.ID, other.ID) || (isArchive && subpath.Within(path.Clean(r.Exec), path.Clean(other.Path)))
	case schema.TypeContainer:
		// An archive's path is a symlink to its current version. A bind mount resolves the symlink only
		// when the container starts, so the container must restart when a mounted archive changes.
		return isArchive && slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool {
			source := path.Clean(m.Source)
			return subpath.Within(source, path.Clean(other.Path)) || (other.SyncTo != "" && subpath.Within(source, path.Clean(other.SyncTo)))
		})
	}
	return false
}

// resolveResources unseals the secrets of some of the node's resources and hashes their definitions.
func (rr *resourceResolver) resolveResources(resources, node []schema.Resource) []DesiredResource {
	p := newPathResolver(rr.layout, node)
	all := make([]DesiredResource, len(resources))
	files := map[string][]byte{} // declared content, by declared path
	for i, r := range resources {
		all[i] = DesiredResource{Resource: r}
		if r.Type == schema.TypeFile {
			if all[i].Content, all[i].Err = rr.fileContent(r); all[i].Err == nil {
				all[i].Content = withConnectionURL(r, all[i].Content, node)
				all[i].Spec = hashFileSpec(all[i])
			}
			files[path.Clean(r.Path)] = all[i].Content
		}
	}
	for i := range all {
		if all[i].Type != schema.TypeFile {
			all[i].Spec, all[i].Err = rr.hashResourceSpec(&all[i], p, files)
		}
	}
	for i := range all {
		all[i].Trigger = hashRestartTriggers(all[i], all)
		// A run-once container must run again when one of its mounted archives changes. Such a change alters
		// w.Trigger, so mix w.Trigger into w.Spec, the hash of the container's definition.
		if w := &all[i]; w.RunOnce && w.Trigger != "" && w.Err == nil {
			w.Spec, w.Trigger = sha256OfStrings(w.Spec, w.Trigger), ""
		}
	}
	return all
}

func (rr *resourceResolver) hashResourceSpec(w *DesiredResource, p pathResolver, files map[string][]byte) (string, error) {
	switch w.Type {
	case schema.TypeDirectory:
		return sha256OfStrings(w.Path, w.Mode, w.Owner), nil
	case schema.TypeArchive:
		return hashArchiveSpec(w.Resource), nil
	case schema.TypeContainer:
		if len(w.RestartOn) > 0 {
			return "", errors.New("restart-on: not a field of a container")
		}
		var err error
		if w.unsealed, err = rr.unsealContainerSecrets(w.Resource); err != nil {
			return "", err
		}
		if _, isVM := vm.ConfigOf(w.Resource); isVM {
			return rr.hashVMSpec(w.Resource, p, files)
		}
		return hashDefinition(w.Resource, p, files)
	case schema.TypeService:
		return hashDefinition(w.Resource, p, files)
	}
	return "", fmt.Errorf("unknown resource type %q", w.Type)
}

func (rr *resourceResolver) hashVMSpec(r schema.Resource, p pathResolver, files map[string][]byte) (string, error) {
	if released := rr.releases.findResource(r.ID); vm.SameGuest(released.Resource, r) {
		return rr.trust.vmSpec(released.Spec), nil // a new domain must not reboot the guest; syncBackends applies the routes
	}
	spec, err := hashDefinition(r, p, files)
	return rr.trust.vmSpec(spec), err
}

func hashFileSpec(w DesiredResource) string {
	sum := sha256.Sum256(w.Content)
	return sha256OfStrings(w.Path, w.Mode, w.Owner, hex.EncodeToString(sum[:]))
}

func hashArchiveSpec(r schema.Resource) string {
	if r.SyncTo != "" {
		return sha256OfStrings(r.Path, r.Digest, fmt.Sprint(r.Strip), r.SyncTo)
	}
	return sha256OfStrings(r.Path, r.Digest, fmt.Sprint(r.Strip))
}

// hashDefinition hashes a container's or service's definition. It omits After, Health and RestartOn, which
// can change without recreating the resource.
//
// The hash also covers the content of each env-file. That content comes from the declaration, or from disk if
// the file is not declared.
func hashDefinition(r schema.Resource, p pathResolver, files map[string][]byte) (string, error) {
	r.After, r.Health, r.RestartOn = nil, nil, nil
	data, err := schema.Canonical(r)
	if err != nil {
		return "", err
	}
	parts := []string{string(data)}
	for _, name := range r.EnvFiles {
		text, declared := files[path.Clean(name)]
		if !declared {
			var err error
			if text, err = os.ReadFile(p.resolvePath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return "", fmt.Errorf("read a file listed in env-files: %w", err)
			}
		}
		parts = append(parts, sha256OfStrings(string(text)))
	}
	return sha256OfStrings(parts...), nil
}

// hashRestartTriggers hashes the resources that trigger a restart of w when they change. See
// [DesiredResource.Trigger].
func hashRestartTriggers(w DesiredResource, all []DesiredResource) string {
	specs := map[string]string{}
	for _, other := range all {
		if restartsOn(&w.Resource, &other.Resource) {
			specs[other.ID] = other.Spec
		}
	}
	if len(specs) == 0 {
		return ""
	}
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(specs)) {
		parts = append(parts, id, specs[id])
	}
	return sha256OfStrings(parts...)
}

// containsResourceID reports whether ids contains id. Each entry of ids is "module/name" or just "name". The
// short form refers to a resource in the same module as referrerID.
func containsResourceID(ids []string, referrerID, id string) bool {
	module := schema.ModuleOf(referrerID)
	return slices.Contains(ids, id) || slices.ContainsFunc(ids, func(short string) bool {
		return module+"/"+short == id
	})
}

func sha256OfStrings(parts ...string) string {
	sum := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(sum, "%d:%s", len(part), part)
	}
	return "sha256:" + hex.EncodeToString(sum.Sum(nil))
}
