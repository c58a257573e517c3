package host

import (
	"bytes"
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
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// sight is one look at the machine.
type sight struct {
	observed   Observed
	containers map[string]engine.Container // by resource id
	previous   map[string]engine.Container
	leftovers  []engine.Container // made and never put in place
	services   map[string]services.Status
	unproven   map[string]string // state.Unproven at the time
	engineErr  error             // why nothing is known of containers
}

// allContainers returns the current containers, then the set-aside ones.
func (s sight) allContainers() []engine.Container {
	return slices.AppendSeq(slices.Collect(maps.Values(s.containers)), maps.Values(s.previous))
}

// unknownSpec is the definition of something ours of which no more is known.
const unknownSpec = "unknown"

// look observes everything this host made and everything in the place of what is wanted.
func (h *Host) look(ctx context.Context, wanted []Wanted) (sight, error) {
	s := sight{
		observed:   Observed{Items: map[string]Item{}},
		containers: map[string]engine.Container{},
		previous:   map[string]engine.Container{},
		services:   h.supervisor.Status(),
		unproven:   h.remembered().Unproven,
	}
	for id, o := range h.owned.all() {
		_, err := os.Lstat(o.Path)
		if err == nil && o.Type != schema.TypeContainer || o.Type == schema.TypeArchive && hasVersions(o.Path) {
			s.observed.Items[id] = Item{Type: o.Type, Spec: o.Spec, Made: true}
		}
	}
	for id, status := range s.services {
		s.observed.Items[id] = Item{
			Type: schema.TypeService, Spec: status.Spec, Trigger: status.Trigger, Made: true,
			Running: status.Running, Ended: status.Ended, Unproven: status.Fallback != nil,
		}
	}
	s.engineErr = h.lookAtContainers(ctx, &s)
	for id, spec := range s.unproven {
		if item, ok := s.observed.Items[id]; ok && item.Spec == spec {
			item.Unproven = true
			s.observed.Items[id] = item
		}
	}
	for _, w := range wanted {
		item, err := h.itemFor(ctx, w, s)
		if err != nil {
			return s, err
		}
		if item.Type != "" {
			s.observed.Items[w.ID] = item
		}
	}
	return s, nil
}

// labels are on everything in the engine that this host made, and on nothing else.
func (h *Host) labels() map[string]string {
	return map[string]string{
		engine.LabelMesh: h.cfg.Mesh, engine.LabelKey: pki.KeyFingerprint(h.cfg.DeclarationKey), engine.LabelNode: h.cfg.Node,
	}
}

func (h *Host) lookAtContainers(ctx context.Context, s *sight) error {
	if h.engine == nil {
		return errors.New("no container engine is configured on this node")
	}
	found, err := h.engine.List(ctx, h.labels())
	if err != nil {
		return err
	}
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
		s.observed.Items[id] = Item{
			Type: schema.TypeContainer, Spec: c.Labels[engine.LabelSpec], Made: true, Running: c.Running() || c.Status == "restarting",
			Ended: ended(c), Trigger: h.owned.get(id).Trigger, Unproven: unproven,
		}
		if when, byHand := stoppedByHand(c); byHand {
			item := s.observed.Items[id]
			item.Drift = stoppedText(when)
			s.observed.Items[id] = item
		}
	}
	for id := range s.previous {
		if _, replaced := s.observed.Items[id]; !replaced {
			s.observed.Items[id] = Item{Type: schema.TypeContainer, Made: true}
		}
	}
	return nil
}

// ended says that a container has finished and its policy leaves it so.
func ended(c engine.Container) bool {
	policy := c.Labels[engine.LabelRestart]
	return c.Status == "exited" && (policy == "no" || policy == "on-failure" && c.ExitCode == 0)
}

// stoppedByHand says when somebody stopped a container which the engine would have started again
// after any other end but that of the machine.
func stoppedByHand(c engine.Container) (when time.Time, byHand bool) {
	kept := c.Policy == "always" || c.Policy == "on-failure" && c.ExitCode != 0
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return time.Time{}, false
	}
	booted := time.Now().Add(-time.Duration(machine.Uptime) * time.Second)
	return c.Finished, c.Status == "exited" && kept && c.Error == "" && c.Finished.After(booted)
}

func stoppedText(when time.Time) string {
	return "stopped by hand at " + when.UTC().Format(time.RFC3339)
}

// itemFor looks at the place of one wanted resource. An Item without a type says nothing new.
func (h *Host) itemFor(ctx context.Context, w Wanted, s sight) (Item, error) {
	if known := s.observed.Items[w.ID]; known.Type != "" && known.Type != w.Type {
		return Item{}, nil
	}
	switch w.Type {
	case schema.TypeDirectory:
		return h.lookAtDirectory(w, s)
	case schema.TypeFile:
		return h.lookAtFile(w)
	case schema.TypeArchive:
		return h.lookAtArchive(w)
	case schema.TypeContainer:
		_, ours := s.containers[w.ID]
		if w.RunOnce && (ours || h.completed(w)) {
			return h.observeRunOnce(w, s), nil
		}
		if ours {
			return Item{}, nil
		}
		if s.engineErr != nil {
			return Item{Type: w.Type, Foreign: s.engineErr.Error()}, nil //nolint:nilerr // what is observed is that nothing can be
		}
		return h.lookForForeign(ctx, w)
	}
	return Item{}, nil
}

func (h *Host) lookForForeign(ctx context.Context, w Wanted) (Item, error) {
	name := engine.Name(h.cfg.Node, w.ID)
	c, err := h.engine.Inspect(ctx, name)
	if errors.Is(err, engine.ErrNotFound) {
		return Item{}, nil
	}
	if err != nil {
		return Item{}, err
	}
	if c.Carries(h.labels()) { // put in place since the containers were listed
		return Item{}, nil
	}
	if c.Labels[engine.LabelNode] == h.cfg.Node {
		return Item{Type: w.Type, Foreign: fmt.Sprintf(
			"container %s (%.12s) is of another mesh whose node is called %s too; give one of the two another name", name, c.ID, h.cfg.Node)}, nil
	}
	return Item{Type: w.Type, Foreign: fmt.Sprintf(
		"container %s (%.12s) has the name and was not made by this mesh's host; remove or rename it", name, c.ID)}, nil
}

func (h *Host) lookAtDirectory(w Wanted, s sight) (Item, error) {
	name := h.layout.Path(w.Path)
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
	mine := h.owned.get(w.ID)
	item := Item{Type: w.Type, Spec: unknownSpec, Made: mine.Path == name}
	drift := attributesDrift(info, w, info.Mode().Perm())
	switch {
	case h.takenOver(w, info, s):
		item.Spec = w.Spec
	case mine.Path == name && mine.Spec == w.Spec:
		item.Spec, item.Drift = w.Spec, drift
	case drift == "":
		item.Spec = w.Spec
	}
	return item, nil
}

// attributesDrift says how mode or owner differ from what was declared.
func attributesDrift(info fs.FileInfo, w Wanted, byDefault fs.FileMode) string {
	if mode, err := files.ParseMode(w.Mode, byDefault); err == nil && info.Mode().Perm() != mode.Perm() {
		return fmt.Sprintf("mode is %04o, declared %04o", info.Mode().Perm(), mode.Perm())
	}
	if by, err := files.ParseOwner(w.Owner); err == nil && !by.Owns(info) {
		return "owner is not " + w.Owner
	}
	return ""
}

func (h *Host) lookAtFile(w Wanted) (Item, error) {
	name := h.layout.Path(w.Path)
	info, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Item{Type: w.Type, Made: h.owned.get(w.ID).Path != ""}, nil
	}
	if err != nil {
		return Item{}, err
	}
	mine := h.owned.get(w.ID)
	if len(mine.Readers) > 1 {
		info = sharedFileInfo{info}
	}
	drift := fileDrift(name, info, w)
	switch {
	case mine.Path == name && mine.Spec == w.Spec:
		return Item{Type: w.Type, Spec: w.Spec, Made: true, Drift: drift}, nil
	case drift == "": // written, and the record lost
		return Item{Type: w.Type, Spec: w.Spec, Made: true}, nil
	case mine.Path == name:
		return Item{Type: w.Type, Spec: mine.Spec, Made: true}, nil
	case !h.owned.complete, h.owned.hasPath(name):
		return Item{Type: w.Type, Spec: unknownSpec, Made: true}, nil
	}
	return Item{Type: w.Type, Foreign: name + " exists and was not made by this mesh's host; move it away"}, nil
}

func fileDrift(name string, info fs.FileInfo, w Wanted) string {
	if !info.Mode().IsRegular() {
		return "it is no longer a file"
	}
	if drift := attributesDrift(info, w, defaultFileMode(w.Resource)); drift != "" {
		return drift
	}
	content, err := os.ReadFile(name)
	switch {
	case err != nil:
		return err.Error()
	case !bytes.Equal(content, w.Content) && w.Sealed != nil:
		return "its contents were changed"
	case !bytes.Equal(content, w.Content):
		return difference(w.Content, content)
	}
	return ""
}

// difference shows the first line that is not as declared.
func difference(declared, found []byte) string {
	want, got := strings.Split(string(declared), "\n"), strings.Split(string(found), "\n")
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

func (h *Host) lookAtArchive(w Wanted) (Item, error) {
	name := h.layout.Path(w.Path)
	info, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Item{Type: w.Type, Made: h.owned.get(w.ID).Path != ""}, nil
	}
	if err != nil {
		return Item{}, err
	}
	target, _ := os.Readlink(name)
	if info.Mode()&fs.ModeSymlink == 0 || !isVersion(target, filepath.Base(name)) {
		return Item{Type: w.Type, Foreign: name + " exists and was not unpacked by this mesh's host; move it away"}, nil
	}
	item := Item{Type: w.Type, Spec: unknownSpec, Made: true}
	if target == versionName(name, w.Resource) && (w.SyncTo == "" || h.owned.get(w.ID).Spec == w.Spec) {
		item.Spec = w.Spec
	}
	return item, nil
}
