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

// needsInferredRelease reports whether the update would stop a working program of a module that has no
// release: an older host installed it, the state was lost, or only part of it ever worked.
func (u *moduleUpdate) needsInferredRelease() bool {
	return u.release == nil && len(u.resources) > 0 && slices.ContainsFunc(u.steps, func(step Step) bool {
		_, setAside := u.snapshot.previous[step.ID]
		stops := step.Action == Replace || step.Action == Restart || step.Action == Remove
		return setAside || stops && isProgram(step.Type) && u.hasWorkingVersion(step.ID)
	})
}

// inferRelease describes the working resources of the module as they are on the machine.
func (u *moduleUpdate) inferRelease() *release {
	_, earlier, _ := u.lastTwoDeclarations()
	before := filterByModule(u.resolveResources(earlier.Resources), u.module)
	var found []Wanted
	for _, id := range slices.Sorted(maps.Keys(u.snapshot.observed.Items)) {
		if schema.ModuleOf(id) != u.module {
			continue
		}
		if w, ok := u.inferResource(id, slices.Concat(before, u.resources)); ok && isProgram(w.Type) {
			found = append(found, w)
		} else if ok {
			found = slices.Insert(found, 0, w)
		}
	}
	inferred := newRelease("", found)
	if !slices.ContainsFunc(before, func(w Wanted) bool { return w.Type != schema.TypeDirectory && !inferred.contains(w) }) {
		inferred.Manifest = earlier.Modules[u.module]
	}
	return inferred
}

// inferResource prefers a known definition that matches. A container without one has no image, so
// it can be restored but not recreated.
func (u *moduleUpdate) inferResource(id string, known []Wanted) (Wanted, bool) {
	item, record := u.snapshot.observed.Items[id], u.owned.get(id)
	if c, ok := u.snapshot.previous[id]; ok {
		item.Spec, item.Unproven = c.Labels[engine.LabelSpec], false
	}
	if !item.Made || item.Spec == "" || item.Unproven {
		return Wanted{}, false
	}
	w := Wanted{Resource: schema.Resource{ID: id, Type: item.Type}, Spec: item.Spec, Trigger: item.Trigger}
	version, _ := os.Readlink(record.Path)
	for _, k := range known {
		if k.ID == id && (k.Spec == item.Spec || k.Type == schema.TypeArchive && versionDirName(record.Path, k.Resource) == version) {
			k.Trigger = item.Trigger
			return k, true
		}
	}
	w.Path = strings.TrimPrefix(record.Path, u.layout.Root)
	ok := item.Type == schema.TypeContainer
	switch item.Type {
	case schema.TypeService:
		ok = describeService(&w.Resource, u.snapshot.services[id].Program)
	case schema.TypeArchive:
		ok = describeArchive(&w.Resource, version)
	case schema.TypeFile:
		declared, _ := findWanted(known, id)
		ok = declared.Sealed == nil && !strings.Contains(id, ".") && describeFile(&w.Resource, record.Path) // only secrets have a dot
	}
	return w, ok
}

func describeService(r *schema.Resource, p services.Program) bool {
	r.Exec, r.Args, r.User, r.Directory = p.Exec, p.Args, p.User, p.Directory
	r.Restart, r.StopSignal, r.StopTimeout = p.Restart, p.StopSignal, p.StopTimeout
	r.Env = map[string]string{}
	for _, variable := range p.Env {
		name, value, _ := strings.Cut(variable, "=")
		r.Env[name] = value
	}
	return p.Exec != ""
}

// describeArchive reverses versionDirName. The shortened digest is enough to find the unpacked version.
func describeArchive(r *schema.Resource, version string) bool {
	digest, strip, ok := strings.Cut(strings.TrimPrefix(filepath.Ext(version), "."), "-")
	r.Digest = "sha256:" + digest
	r.Strip, _ = strconv.Atoi(strip)
	return ok
}

// describeFile follows no link, because a container may be able to write to the directory.
func describeFile(r *schema.Resource, name string) bool {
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
