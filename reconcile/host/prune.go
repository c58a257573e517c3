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

// defaultPruneAfter is how long a declaration has been applied before what only earlier ones
// needed is removed by itself.
const defaultPruneAfter = 10 * time.Minute

// Prune removes images that came from the mesh's registry, and versions of archives, which
// neither the declaration in force nor the one before names, and networks that nothing is in any more.
// What somebody's containers use stays.
func (h *Host) Prune(ctx context.Context) (command.PruneOut, error) {
	out := command.PruneOut{Images: []string{}, Versions: []string{}}
	done, err := h.takeTurn(ctx)
	if err != nil {
		return out, err
	}
	defer done()
	current, previous, err := h.told()
	if current == nil || err != nil {
		return out, err // what it names is not known, and is not to be lost
	}
	previous.Resources = append(previous.Resources, h.releases.resources()...) // a rollback needs them
	images, versions := map[string]bool{}, map[string][]string{}
	for _, image := range slices.Concat(namedImages(*current), namedImages(previous)) {
		images[h.store.image(image)] = true
	}
	for _, r := range slices.Concat(current.Resources, previous.Resources) {
		if r.Type == schema.TypeArchive {
			name := h.layout.Path(r.Path)
			versions[name] = append(versions[name], versionName(name, r))
		}
	}
	var problems []error
	for _, o := range h.owned.all() {
		if o.Type == schema.TypeArchive {
			problems = append(problems, pruneVersions(o.Path, versions[o.Path], &out))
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

// told gives the declaration in force, nil when there is none, and the one before. None comes in
// between, or it would be neither.
func (h *Host) told() (current *schema.Declaration, previous schema.Declaration, err error) {
	h.accepting.Lock()
	defer h.accepting.Unlock()
	err = files.ReadJSON(h.layout.state(previousFile), &previous)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return h.target(), previous, err
}

// pruneNetworks removes networks of this host that no container is declared for and none is in. One
// that is needed again is made again.
func (h *Host) pruneNetworks(ctx context.Context, d schema.Declaration, out *command.PruneOut) error {
	containers, err := h.engine.List(ctx, h.labels())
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
			keep[h.network(declared)] = true
		}
	}
	out.Networks, err = h.engine.RemoveNetworks(ctx, h.labels(), keep)
	return err
}

func pruneVersions(name string, keep []string, out *command.PruneOut) error {
	target, err := os.Readlink(name)
	if err != nil {
		return nil //nolint:nilerr // no archive stands there, and a pass says why
	}
	old, err := otherVersions(name, append(keep, target)...)
	if err != nil {
		return err
	}
	for _, version := range old {
		size := sizeOf(version)
		if err := os.RemoveAll(version); err != nil {
			return err
		}
		out.Versions, out.Freed = append(out.Versions, version), out.Freed+size
	}
	return nil
}

// sizeOf adds up the files beneath a directory.
func sizeOf(dir string) int64 {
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

// tidying prunes once for each declaration that has been applied for a while.
type tidying struct {
	epoch, generation int64
	since             time.Time
	done              bool
}

func (t *tidying) after(ctx context.Context, h *Host, outcome string) {
	wait := time.Duration(h.cfg.PruneSeconds) * time.Second
	if wait == 0 {
		wait = defaultPruneAfter
	}
	s := h.remembered()
	if outcome != OutcomeApplied || s.Applied != s.Seen || s.Epoch != t.epoch || s.Applied != t.generation {
		*t = tidying{epoch: s.Epoch, generation: s.Applied, since: time.Now()}
	}
	if t.done || wait < 0 || outcome != OutcomeApplied || time.Since(t.since) < wait {
		return
	}
	t.done = true
	out, err := h.Prune(ctx)
	if err != nil {
		h.log.Warn("what earlier declarations needed is not all removed", "error", err)
	}
	if len(out.Images)+len(out.Versions)+len(out.Networks) > 0 {
		h.log.Info("removed what only earlier declarations needed", "images", strings.Join(out.Images, " "), "versions", len(out.Versions), "networks", len(out.Networks), "bytes", out.Freed)
	}
}
