package host

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// defaultPruneAfter is the default for Config.PruneSeconds.
const defaultPruneAfter = 10 * time.Minute

// Prune removes the networks, unpacked archives and images that the node no longer needs. Only images from
// the mesh's registry are removed, and never while a container uses them.
//
// An archive or image is still needed if it appears in one of the last two declarations or in a module's last
// working version.
func (h *Host) Prune(ctx context.Context) (command.PruneOut, error) {
	out := command.PruneOut{Images: []string{}, Versions: []string{}}
	done, err := h.lockMachine(ctx)
	if err != nil {
		return out, err
	}
	defer done()
	current, previous, err := h.lastTwoDeclarations()
	if current == nil || err != nil {
		return out, err // prune nothing: without the declarations, the host cannot tell which artifacts are still needed
	}
	previous.Resources = append(previous.Resources, h.releases.allResources()...) // keep the artifacts that a rollback would need
	images, versions := map[string]bool{}, map[string][]string{}
	for _, image := range slices.Concat(declaredImages(*current), declaredImages(previous)) {
		images[h.store.engineImageName(image)] = true
	}
	for _, r := range slices.Concat(current.Resources, previous.Resources) {
		if r.Type == schema.TypeArchive {
			name := h.layout.Path(r.Path)
			versions[name] = append(versions[name], archiveVersionDirName(name, r))
		}
	}
	problems := []error{h.pruneRetainedLogs(slices.Concat(current.Resources, previous.Resources))}
	for _, o := range h.owned.all() {
		if o.Type == schema.TypeArchive {
			problems = append(problems, pruneArchiveVersions(o.Path, versions[o.Path], &out))
		}
	}
	slices.Sort(out.Versions)
	if h.engine != nil {
		removed, freed, err := h.engine.PruneImages(ctx, h.cfg.ProxyAddress(), images)
		out.Images, out.Freed = append(out.Images, removed...), out.Freed+freed
		problems = append(problems, err, h.pruneNetworks(ctx, *current, &out))
	}
	return out, errors.Join(problems...)
}

// lastTwoDeclarations returns the current declaration (nil if there is none) and the previous one. It holds
// acceptMu, so that no new declaration can arrive between the two reads.
func (h *Host) lastTwoDeclarations() (current *schema.Declaration, previous schema.Declaration, err error) {
	h.acceptMu.Lock()
	defer h.acceptMu.Unlock()
	err = files.ReadJSON(h.layout.statePath(previousFile), &previous)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return h.currentDeclaration(), previous, err
}

// pruneNetworks removes this host's networks that no declared or existing container uses. They are recreated
// on demand.
func (h *Host) pruneNetworks(ctx context.Context, d schema.Declaration, out *command.PruneOut) error {
	containers, err := h.engine.List(ctx, h.ownerLabels())
	if err != nil {
		return err
	}
	keep := map[string]bool{}
	for _, c := range containers {
		for _, name := range c.Networks {
			keep[name] = true
		}
	}
	for _, r := range d.Resources {
		for _, declared := range r.Networks {
			keep[h.engineNetworkName(declared)] = true
		}
	}
	out.Networks, err = h.engine.RemoveNetworks(ctx, h.ownerLabels(), keep)
	return err
}

func pruneArchiveVersions(name string, keep []string, out *command.PruneOut) error {
	target, err := os.Readlink(name)
	if err != nil {
		return nil //nolint:nilerr // the path is not an archive symlink; the next reconcile pass reports that
	}
	old, err := listArchiveVersionsExcept(name, append(keep, target)...)
	if err != nil {
		return err
	}
	for _, version := range old {
		size := directorySize(version)
		if err := os.RemoveAll(version); err != nil {
			return err
		}
		out.Versions, out.Freed = append(out.Versions, version), out.Freed+size
	}
	return nil
}

// directorySize returns the total size of the regular files under dir.
func directorySize(dir string) int64 {
	var size int64
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}

// autoPruner removes unused images and archives. It runs once after each applied declaration, with a delay of
// Config.PruneSeconds.
type autoPruner struct {
	epoch, generation int64
	since             time.Time
	done              bool
}

func (t *autoPruner) pruneIfDue(ctx context.Context, h *Host, outcome string) {
	wait := time.Duration(h.cfg.PruneSeconds) * time.Second
	if wait == 0 {
		wait = defaultPruneAfter
	}
	s := h.snapshotState()
	if outcome != OutcomeApplied || s.Applied != s.Seen || s.Epoch != t.epoch || s.Applied != t.generation {
		*t = autoPruner{epoch: s.Epoch, generation: s.Applied, since: time.Now()}
	}
	if t.done || wait < 0 || outcome != OutcomeApplied || time.Since(t.since) < wait {
		return
	}
	t.done = true
	out, err := h.Prune(ctx)
	if err != nil {
		h.log.Warn("failed to prune some unused artifacts", "error", err)
	}
	if len(out.Images)+len(out.Versions)+len(out.Networks) > 0 {
		h.log.Info("pruned unused artifacts",
			"images", strings.Join(out.Images, " "), "versions", len(out.Versions), "networks", len(out.Networks), "bytes", out.Freed)
	}
}
