package host

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// mustInferRollbackTarget reports whether this update would stop a working container or service while no
// rollback version is recorded. If so, the host must first infer a rollback version.
//
// The record can be missing for three reasons: an older mesh-host installed the module, the host's saved
// state was lost, or the module never fully worked.
func (p *modulePlan) mustInferRollbackTarget() bool {
	return p.release == nil && len(p.resources) > 0 && slices.ContainsFunc(p.steps, func(step Step) bool {
		_, setAside := p.snapshot.previous[step.ID]
		stops := step.Action == Replace || step.Action == Restart || step.Action == Remove
		stopsWorkingVersion := func() bool { return stops && isContainerOrService(step.Type) && p.hasWorkingVersion(step.ID) }
		return setAside || stopsWorkingVersion()
	})
}

// inferRollbackTarget reconstructs the module's last working version from the resources on the machine.
func (mp *modulePlanner) inferRollbackTarget(p *modulePlan) *lastGoodRelease {
	_, earlier, _ := mp.node.lastTwoDeclarations()
	before := mp.resolver.resolveModule(earlier.Resources, p.module, nil)
	var found []DesiredResource
	for _, id := range slices.Sorted(maps.Keys(p.snapshot.observed.Items)) {
		if w, ok := mp.inferResourceDefinition(p, id, slices.Concat(before, p.resources)); ok && isContainerOrService(w.Type) {
			found = append(found, w)
		} else if ok {
			found = slices.Insert(found, 0, w)
		}
	}
	inferred := newLastGoodRelease("", found)
	if !slices.ContainsFunc(before, func(w DesiredResource) bool {
		return w.Type != schema.TypeDirectory && !inferred.hasIdenticalResource(w)
	}) {
		inferred.Manifest = earlier.Modules[p.module]
	}
	return inferred
}

// inferResourceDefinition recovers the definition of a working resource, so that the host can roll back to
// it. It returns the candidate that matches the resource. If none matches, it reconstructs a definition by
// inspecting the resource.
//
// A reconstructed container definition lacks the image. A rollback can then restart the existing container,
// but cannot recreate it.
func (mp *modulePlanner) inferResourceDefinition(p *modulePlan, id string, candidates []DesiredResource) (DesiredResource, bool) {
	item, record := p.snapshot.observed.Items[id], mp.owned.get(id)
	if c, ok := p.snapshot.previous[id]; ok {
		item.Spec, item.Unproven = c.Labels[engine.LabelSpec], false
	}
	if !item.Made || item.Spec == "" || item.Unproven {
		return DesiredResource{}, false
	}
	w := DesiredResource{ID: id, Type: item.Type, Spec: item.Spec, Trigger: item.Trigger}
	version, _ := os.Readlink(record.Path)
	isLinkedArchive := func(k DesiredResource) bool {
		return k.Type == schema.TypeArchive && archiveVersionDirName(record.Path, k.Resource) == version
	}
	for _, k := range candidates {
		if k.ID == id && (k.Spec == item.Spec || isLinkedArchive(k)) {
			k.Trigger = item.Trigger
			return k, true
		}
	}
	w.Path = strings.TrimPrefix(record.Path, mp.layout.Root)
	ok := item.Type == schema.TypeContainer
	switch item.Type {
	case schema.TypeService:
		ok = copyProgramSettingsToResource(&w.Resource, p.snapshot.services[id].Program)
	case schema.TypeArchive:
		ok = parseArchiveDirNameInto(&w.Resource, version)
	case schema.TypeFile:
		declared, _ := findResourceByID(candidates, id)
		// Skip secret files, so that their plaintext is never stored. A dot in the resource id identifies a
		// secret file.
		ok = declared.Sealed == nil && !strings.Contains(id, ".") && fillResourceFromFile(&w.Resource, record.Path)
	}
	return w, ok
}

func copyProgramSettingsToResource(r *schema.Resource, p services.Program) bool {
	r.Exec, r.Args, r.User, r.Directory = p.Exec, p.Args, p.User, p.Directory
	r.Restart, r.StopSignal, r.StopTimeout = p.Restart, p.StopSignal, p.StopTimeout
	r.Env = map[string]string{}
	for _, variable := range p.Env {
		name, value, _ := strings.Cut(variable, "=")
		r.Env[name] = value
	}
	return p.Exec != ""
}

// parseArchiveDirNameInto sets r.Digest and r.Strip from the name of an unpacked archive's directory, and
// reports whether the name could be parsed. The digest in the name is truncated, but is enough to find the
// directory again.
func parseArchiveDirNameInto(r *schema.Resource, version string) bool {
	digest, strip, ok := strings.Cut(strings.TrimPrefix(filepath.Ext(version), "."), "-")
	r.Digest = "sha256:" + digest
	r.Strip, _ = strconv.Atoi(strip)
	return ok
}

// fillResourceFromFile sets r's content, mode and owner from a regular file, and reports whether it
// succeeded. It does not follow a symlink, because a container may be able to write to the directory.
func fillResourceFromFile(r *schema.Resource, name string) bool {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var stat syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &stat) != nil || stat.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return false
	}
	data, err := io.ReadAll(f)
	if err != nil {
		return false
	}
	content := string(data)
	r.Content, r.Mode, r.Owner = &content, fmt.Sprintf("%04o", fs.FileMode(stat.Mode).Perm()), fmt.Sprintf("%d:%d", stat.Uid, stat.Gid)
	return true
}
