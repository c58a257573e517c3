package host

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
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
	return h.pruneExcept(ctx, newNeededArtifacts())
}

func (h *Host) handlePruneModule(ctx context.Context, order command.Order) (any, error) {
	var in command.ModuleIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	needed := newNeededArtifacts()
	needed.removed, needed.removedAt = in.Module, order.Expires.Add(-command.PruneModuleWindow)
	return h.pruneExcept(ctx, needed)
}

// neededArtifacts is the set of things that pruning must not remove.
type neededArtifacts struct {
	images    map[string]bool     // by the engine's reference
	versions  map[string][]string // the names of version directories, by the archive's path
	resources map[string]bool     // by ID, for their retained logs
	modules   map[string]bool     // for their archived logs
	removed   string              // a module that the previous declaration does not protect
	removedAt time.Time
}

func newNeededArtifacts() neededArtifacts {
	return neededArtifacts{images: map[string]bool{}, versions: map[string][]string{}, resources: map[string]bool{}, modules: map[string]bool{}}
}

// add adds the artifacts of d, and those that a rollback would need.
func (n neededArtifacts) add(h *Host, d schema.Declaration) {
	d.Resources = slices.Concat(d.Resources, h.releases.allResources())
	maps.Copy(n.modules, declaredModules(d))
	for _, image := range declaredImages(d) {
		n.images[h.store.engineImageName(image)] = true
	}
	for _, r := range d.Resources {
		n.resources[r.ID] = true
		if r.Type != schema.TypeArchive {
			continue
		}
		path := h.layout.Path(r.Path)
		if version := archiveVersionDirName(path, r); !slices.Contains(n.versions[path], version) {
			n.versions[path] = append(n.versions[path], version)
		}
	}
}

// pruneExcept is like [Host.Prune], but also retains the given artifacts.
func (h *Host) pruneExcept(ctx context.Context, needed neededArtifacts) (command.PruneOut, error) {
	out := command.PruneOut{Images: []string{}, Versions: []string{}}
	done, err := h.locks.pruning.begin(ctx)
	if err != nil {
		return out, err
	}
	defer done()
	current, previous, err := h.lastTwoDeclarations()
	if current == nil || err != nil {
		return out, err // prune nothing: without the declarations, the host cannot tell which artifacts are still needed
	}
	needed.add(h, *current)
	previous.Resources = slices.DeleteFunc(previous.Resources, func(r schema.Resource) bool {
		return needed.removed != "" && schema.ModuleOf(r.ID) == needed.removed
	})
	needed.add(h, previous)
	problems := []error{h.pruneLogs(needed, *current)}
	for _, o := range h.owned.all() {
		if o.Type == schema.TypeArchive {
			problems = append(problems, pruneArchiveVersions(o.Path, needed.versions[o.Path], &out))
		}
	}
	slices.Sort(out.Versions)
	if h.engine != nil {
		removed, freed, err := h.engine.PruneImages(ctx, h.cfg.ProxyAddress(), needed.images)
		h.presentImages.Clear()
		out.Images, out.Freed = append(out.Images, removed...), out.Freed+freed
		problems = append(problems, err)
		out.Networks, err = h.pruneNetworks(ctx, *current)
		problems = append(problems, err)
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
func (h *Host) pruneNetworks(ctx context.Context, d schema.Declaration) (removed []string, err error) {
	keep := map[string]bool{}
	for _, r := range d.Resources {
		for _, declared := range r.Networks {
			keep[h.engineNetworkName(declared)] = true
		}
	}
	return h.engine.PruneNetworks(ctx, h.ownerLabels(), keep)
}

// removeUnusedNetworks removes the networks whose last container the update has removed. They cannot wait for pruning,
// because an engine has addresses for only about 30.
func (u *moduleUpdate) removeUnusedNetworks(ctx context.Context) {
	if u.host.engine == nil || u.snapshot.engineErr != nil || !u.mayHaveChanged() {
		return
	}
	if _, err := u.host.pruneNetworks(ctx, *u.host.currentDeclaration()); err != nil && ctx.Err() == nil {
		u.host.log.Warn("failed to remove unused networks", "error", err)
	}
}

func pruneArchiveVersions(name string, keep []string, out *command.PruneOut) error {
	target, err := os.Readlink(name)
	if err != nil {
		return nil //nolint:nilerr // the path is not an archive symlink; the next update reports that
	}
	old, err := listArchiveVersionsExcept(name, append(keep, target)...)
	if err != nil {
		return err
	}
	for _, version := range old {
		size := files.DirectorySize(version)
		if err := os.RemoveAll(version); err != nil {
			return err
		}
		out.Versions, out.Freed = append(out.Versions, version), out.Freed+size
	}
	return nil
}

// autoPruner prunes every Config.PruneSeconds, and retains what the node has needed since the previous time.
type autoPruner struct {
	since  time.Time
	needed neededArtifacts
}

// pruneIfDue must be called after each update and poll. Their outcome does not matter, because a failing module must not
// fill the disk of the others.
func (t *autoPruner) pruneIfDue(ctx context.Context, h *Host) {
	if err := appdata.ExpirePoints(h.layout.State, time.Now()); err != nil {
		h.log.Warn("failed to delete expired restore points", "error", err)
	}
	if err := appdata.ExpireUploads(h.layout.State, time.Now()); err != nil {
		h.log.Warn("failed to delete unused database dumps", "error", err)
	}
	interval, d := cmp.Or(seconds(h.cfg.PruneSeconds), defaultPruneAfter), h.currentDeclaration()
	if interval < 0 || d == nil || ctx.Err() != nil {
		return
	}
	if t.since.IsZero() {
		t.startInterval(h, *d)
	}
	if t.needed.add(h, *d); time.Since(t.since) < interval {
		return
	}
	out, err := h.pruneExcept(ctx, t.needed)
	t.startInterval(h, *d)
	if err != nil {
		h.log.Warn("failed to prune some unused artifacts", "error", err)
	}
	if len(out.Images)+len(out.Versions)+len(out.Networks) > 0 {
		h.log.Info("pruned unused artifacts",
			"images", strings.Join(out.Images, " "), "versions", len(out.Versions), "networks", len(out.Networks), "bytes", out.Freed)
	}
}

func (t *autoPruner) startInterval(h *Host, d schema.Declaration) {
	t.since, t.needed = time.Now(), newNeededArtifacts()
	t.needed.add(h, d)
}
