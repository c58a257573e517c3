package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/dirsync"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// machineSnapshot is the observed state of a module at one moment.
type machineSnapshot struct {
	observed   Observed
	containers map[string]engine.Container // by resource id
	previous   map[string]engine.Container
	leftovers  []engine.Container // containers that an interrupted update created but never started
	services   map[string]services.Status
	unproven   map[string]string // resources that have not passed their health check: resource id to definition hash
	engineErr  error             // set if containers could not be listed
}

// allContainers returns the current containers, followed by the old ones that are kept for rollback.
func (s machineSnapshot) allContainers() []engine.Container {
	return slices.AppendSeq(slices.Collect(maps.Values(s.containers)), maps.Values(s.previous))
}

// unknownSpec is a placeholder for the hash of a resource definition that is unknown. It never equals the
// hash of a declared resource.
const unknownSpec = "unknown"

// observer reads the state of resources from the machine. It changes nothing.
type observer struct {
	*environment
	node       *nodeState
	owned      *ownedResourceStore
	releases   *lastGoodStore
	supervisor *services.Supervisor
}

// observeModule inspects every resource that this host created for a module. It also checks whether anything already uses
// a desired resource's path or container name.
func (ob *observer) observeModule(ctx context.Context, module string, wanted []DesiredResource, listing *containerListing) (machineSnapshot, error) {
	s := ob.observeOwned(module, listing)
	for _, w := range wanted {
		item, err := ob.observeResource(ctx, w, s)
		if err != nil {
			return s, err
		}
		if item.Type != "" {
			s.observed.Items[w.ID] = item
		}
	}
	return s, nil
}

// observeOwned returns the resources that this host created for a module, or for all modules if that is empty.
func (ob *observer) observeOwned(module string, listing *containerListing) machineSnapshot {
	isOther := func(id string) bool { return module != "" && schema.ModuleOf(id) != module }
	s := machineSnapshot{
		observed:   Observed{Items: map[string]Item{}},
		containers: map[string]engine.Container{},
		previous:   map[string]engine.Container{},
		services:   ob.supervisor.Status(),
		unproven:   ob.node.snapshotState().Unproven,
		engineErr:  listing.err,
	}
	maps.DeleteFunc(s.services, func(id string, _ services.Status) bool { return isOther(id) })
	for id, o := range ob.owned.all() {
		if isOther(id) {
			continue
		}
		_, err := os.Lstat(o.Path)
		pathExists := err == nil && o.Type != schema.TypeContainer
		onlyUnpacked := !pathExists && o.Type == schema.TypeArchive && hasUnpackedVersions(o.Path)
		if pathExists || onlyUnpacked {
			s.observed.Items[id] = Item{Type: o.Type, Spec: o.Spec, Made: true}
		}
	}
	for id, status := range s.services {
		s.observed.Items[id] = Item{
			Type: schema.TypeService, Spec: status.Spec, Trigger: status.Trigger, Made: true,
			Running: status.Running, Ended: status.Ended, Unproven: status.Fallback != nil || status.HandingOver,
		}
	}
	ob.observeContainers(listing.containers, &s)
	for id, spec := range s.unproven {
		if item, ok := s.observed.Items[id]; ok && item.Spec == spec {
			item.Unproven = true
			s.observed.Items[id] = item
		}
	}
	return s
}

func (ob *observer) observeContainers(found []engine.Container, s *machineSnapshot) {
	for _, c := range found {
		switch {
		case c.Next:
			s.leftovers = append(s.leftovers, c)
		case c.Previous:
			s.previous[c.Resource()] = c
		default:
			s.containers[c.Resource()] = c
		}
	}
	for id, c := range s.containers {
		_, unproven := s.previous[id]
		if phase := ob.node.trialOf(schema.ModuleOf(id)).Phase; unproven && phase != "" && phase != trialAsking {
			unproven = ob.releases.findResource(id).Spec != c.Labels[engine.LabelSpec] // the previous one stays during a soak
		}
		s.observed.Items[id] = Item{
			Type: schema.TypeContainer, Spec: c.Labels[engine.LabelSpec], Made: true, Running: c.Running() || c.Status == "restarting",
			Ended: hasFinished(c), Trigger: ob.owned.get(id).Trigger, Unproven: unproven,
		}
		if when, manual := stoppedManually(c); manual {
			item := s.observed.Items[id]
			item.Drift = manualStopMessage(when)
			s.observed.Items[id] = item
		}
	}
	for id := range s.previous {
		if _, replaced := s.observed.Items[id]; !replaced {
			s.observed.Items[id] = Item{Type: schema.TypeContainer, Made: true}
		}
	}
}

// hasFinished reports whether a container has exited and its restart policy does not restart it.
func hasFinished(c engine.Container) bool {
	policy := c.Labels[engine.LabelRestart]
	return c.Status == "exited" && (policy == "no" || (policy == "on-failure" && c.ExitCode == 0))
}

// stoppedManually reports whether a user stopped the container, and when. If the restart policy should have
// restarted an exited container, a user must have stopped it. Exits from before the last boot do not count.
func stoppedManually(c engine.Container) (when time.Time, manual bool) {
	wouldRestart := c.Policy == "always" || (c.Policy == "on-failure" && c.ExitCode != 0)
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return time.Time{}, false
	}
	booted := time.Now().Add(-time.Duration(machine.Uptime) * time.Second)
	return c.Finished, c.Status == "exited" && wouldRestart && c.Error == "" && c.Finished.After(booted)
}

func manualStopMessage(when time.Time) string {
	return "stopped manually at " + when.UTC().Format(time.RFC3339)
}

// observeResource returns the current state of a declared resource on this machine. It returns the zero Item
// if there is nothing to add to the snapshot, for example for a container that the snapshot already lists.
func (ob *observer) observeResource(ctx context.Context, w DesiredResource, s machineSnapshot) (Item, error) {
	if known := s.observed.Items[w.ID]; known.Type != "" && known.Type != w.Type {
		return Item{}, nil
	}
	switch w.Type {
	case schema.TypeDirectory:
		return ob.observeDirectory(w, s)
	case schema.TypeFile:
		return ob.observeFile(w)
	case schema.TypeArchive:
		return ob.observeArchive(w)
	case schema.TypeContainer:
		_, exists := s.containers[w.ID]
		if w.RunOnce && (exists || ob.node.runOnceContainerSucceeded(w)) {
			return ob.observeRunOnceContainer(w, s), nil
		}
		if exists {
			return Item{}, nil
		}
		if s.engineErr != nil {
			return Item{Type: w.Type, Foreign: s.engineErr.Error()}, nil //nolint:nilerr // the engine error fails only this resource, not the whole update
		}
		return ob.findConflictingContainer(ctx, w)
	}
	return Item{}, nil
}

func (ob *observer) findConflictingContainer(ctx context.Context, w DesiredResource) (Item, error) {
	name := engine.Name(ob.cfg.Node, w.ID)
	c, err := ob.engine.Inspect(ctx, name)
	if errors.Is(err, engine.ErrNotFound) {
		return Item{}, nil
	}
	if err != nil {
		return Item{}, err
	}
	if c.Carries(ob.ownerLabels()) { // not a name conflict: the container is ours, and was created after we listed the containers
		return Item{}, nil
	}
	if c.Labels[engine.LabelNode] == ob.cfg.Node {
		return Item{Type: w.Type, Foreign: fmt.Sprintf(
			"container %s (%.12s) belongs to another mesh that also has a node named %s; rename one of the nodes", name, c.ID, ob.cfg.Node)}, nil
	}
	return Item{Type: w.Type, Foreign: fmt.Sprintf(
		"container %s (%.12s) exists and was not created by this mesh's host; remove or rename it", name, c.ID)}, nil
}

func (ob *observer) observeDirectory(w DesiredResource, s machineSnapshot) (Item, error) {
	name := ob.layout.Path(w.Path)
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Item{Type: w.Type}, nil
	}
	if err != nil {
		return Item{}, err
	}
	if !info.IsDir() {
		return Item{Type: w.Type, Foreign: name + " exists and is not a directory"}, nil
	}
	record := ob.owned.get(w.ID)
	item := Item{Type: w.Type, Spec: unknownSpec, Made: record.Path == name}
	// Compare the setuid, setgid and sticky bits only if the directory's definition has changed since the
	// last apply. Otherwise, a setgid bit inherited from the parent directory would be reported as drift.
	comparedBits := fs.ModePerm
	if applied := cmp.Or(record.Spec, ob.releases.findResource(w.ID).Spec); applied != "" && applied != w.Spec {
		comparedBits = chmodBits
	}
	drift := describeModeOrOwnerDrift(info, w, info.Mode()&chmodBits, comparedBits)
	switch {
	case ob.chownedByContainer(w, info, s):
		item.Spec = w.Spec
	case record.Path == name && record.Spec == w.Spec:
		item.Spec, item.Drift = w.Spec, drift
	case drift == "":
		item.Spec = w.Spec
	}
	return item, nil
}

// chmodBits are the bits of a file mode that chmod sets.
const chmodBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// describeModeOrOwnerDrift describes how a file's mode or owner differs from the declaration, or returns ""
// if both match. It compares only the mode bits that are set in comparedBits or in the declared mode.
func describeModeOrOwnerDrift(info fs.FileInfo, w DesiredResource, defaultMode, comparedBits fs.FileMode) string {
	if mode, err := files.ParseMode(w.Mode, defaultMode); err == nil && info.Mode()&(comparedBits|mode) != mode {
		return fmt.Sprintf("mode is %s, declared %s", files.FormatMode(info.Mode()), files.FormatMode(mode))
	}
	if owner, err := files.ParseOwner(w.Owner); err == nil && !owner.Owns(info) {
		return "owner is not " + w.Owner
	}
	return ""
}

func (ob *observer) observeFile(w DesiredResource) (Item, error) {
	name := ob.layout.Path(w.Path)
	info, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Item{Type: w.Type, Made: ob.owned.get(w.ID).Path != ""}, nil
	}
	if err != nil {
		return Item{}, err
	}
	record := ob.owned.get(w.ID)
	if len(record.Readers) > 1 {
		info = sharedFileInfo{info}
	}
	drift := describeFileDrift(name, info, w)
	switch {
	case record.Path == name && record.Spec == w.Spec:
		return Item{Type: w.Type, Spec: w.Spec, Made: true, Drift: drift}, nil
	case drift == "": // the file is exactly as declared; assume that the host wrote it but did not record that
		return Item{Type: w.Type, Spec: w.Spec, Made: true}, nil
	case record.Path == name:
		return Item{Type: w.Type, Spec: record.Spec, Made: true}, nil
	case !ob.owned.complete, ob.owned.hasPath(name):
		return Item{Type: w.Type, Spec: unknownSpec, Made: true}, nil
	}
	return Item{Type: w.Type, Foreign: name + " exists and was not created by this mesh's host; move it away"}, nil
}

func describeFileDrift(name string, info fs.FileInfo, w DesiredResource) string {
	if !info.Mode().IsRegular() {
		return "no longer a regular file"
	}
	if drift := describeModeOrOwnerDrift(info, w, defaultFileMode(w.Resource), chmodBits); drift != "" {
		return drift
	}
	content, err := os.ReadFile(name)
	switch {
	case err != nil:
		return err.Error()
	case !bytes.Equal(content, w.Content) && w.Sealed != nil:
		return "its contents were changed"
	case !bytes.Equal(content, w.Content):
		return describeFirstDifference(w.Content, content)
	}
	return ""
}

// describeFirstDifference describes the first line at which a file's actual content differs from its declared
// content.
func describeFirstDifference(declaredContent, actualContent []byte) string {
	want, got := strings.Split(string(declaredContent), "\n"), strings.Split(string(actualContent), "\n")
	for i := range max(len(want), len(got)) {
		line := func(lines []string) string {
			if i >= len(lines) {
				return "(end)"
			}
			return fmt.Sprintf("%.120q", lines[i])
		}
		if i >= len(want) || i >= len(got) || want[i] != got[i] {
			return fmt.Sprintf("line %d is %s, declared %s", i+1, line(got), line(want))
		}
	}
	return ""
}

func defaultFileMode(r schema.Resource) fs.FileMode {
	if r.Sealed != nil {
		return 0o600
	}
	return 0o644
}

func (ob *observer) observeArchive(w DesiredResource) (Item, error) {
	name := ob.layout.Path(w.Path)
	info, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Item{Type: w.Type, Made: ob.owned.get(w.ID).Path != ""}, nil
	}
	if err != nil {
		return Item{}, err
	}
	target, _ := os.Readlink(name)
	if info.Mode()&fs.ModeSymlink == 0 || !isArchiveVersionDir(target, filepath.Base(name)) {
		return Item{Type: w.Type, Foreign: name + " exists and was not unpacked by this mesh's host; move it away"}, nil
	}
	item := Item{Type: w.Type, Spec: unknownSpec, Made: true}
	isSynced := w.SyncTo == "" || (ob.owned.get(w.ID).Spec == w.Spec && !dirsync.WasReplaced(ob.layout.Path(w.SyncTo)))
	if target == archiveVersionDirName(name, w.Resource) && isSynced {
		item.Spec = w.Spec
	}
	return item, nil
}
