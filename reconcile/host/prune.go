package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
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
	return h.pruner.pruneExcept(ctx, newNeededArtifacts())
}

// artifactPruner removes the images, archives, networks and logs that the node no longer needs.
type artifactPruner struct {
	*environment
	locks         *nodeLocks
	logKeeper     *logKeeper
	node          *nodeState
	owned         *ownedResourceStore
	presentImages *sync.Map
	releases      *lastGoodStore
	store         *artifactStore
}

func (p *artifactPruner) handlePruneModule(ctx context.Context, order command.Order) (any, error) {
	var in command.ModuleIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	needed := newNeededArtifacts()
	needed.removed, needed.removedAt = in.Module, order.Expires.Add(-command.PruneModuleWindow)
	return p.pruneExcept(ctx, needed)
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
func (n neededArtifacts) add(p *artifactPruner, d schema.Declaration) {
	d.Resources = slices.Concat(d.Resources, p.releases.allResources())
	maps.Copy(n.modules, declaredModules(d))
	for _, image := range declaredImages(d) {
		n.images[p.store.engineImageName(image)] = true
	}
	for _, r := range d.Resources {
		n.resources[r.ID] = true
		if r.Type != schema.TypeArchive {
			continue
		}
		path := p.layout.Path(r.Path)
		if version := archiveVersionDirName(path, r); !slices.Contains(n.versions[path], version) {
			n.versions[path] = append(n.versions[path], version)
		}
	}
}

// pruneExcept is like [Host.Prune], but also retains the given artifacts.
func (p *artifactPruner) pruneExcept(ctx context.Context, needed neededArtifacts) (command.PruneOut, error) {
	out := command.PruneOut{Images: []string{}, Versions: []string{}}
	done, err := p.locks.pruning.begin(ctx)
	if err != nil {
		return out, err
	}
	defer done()
	current, previous, err := p.node.lastTwoDeclarations()
	if current == nil || err != nil {
		return out, err // prune nothing: without the declarations, the host cannot tell which artifacts are still needed
	}
	needed.add(p, *current)
	previous.Resources = slices.DeleteFunc(previous.Resources, func(r schema.Resource) bool {
		return needed.removed != "" && schema.ModuleOf(r.ID) == needed.removed
	})
	needed.add(p, previous)
	problems := []error{p.logKeeper.pruneLogs(needed, *current)}
	for _, o := range p.owned.all() {
		if o.Type == schema.TypeArchive {
			problems = append(problems, pruneArchiveVersions(o.Path, needed.versions[o.Path], &out))
		}
	}
	slices.Sort(out.Versions)
	if p.engine != nil {
		removed, freed, err := p.engine.PruneImages(ctx, p.cfg.ProxyAddress(), needed.images)
		p.presentImages.Clear()
		out.Images, out.Freed = append(out.Images, removed...), out.Freed+freed
		problems = append(problems, err)
		out.Networks, err = p.pruneNetworks(ctx, *current)
		problems = append(problems, err)
	}
	return out, errors.Join(problems...)
}

// pruneNetworks removes this host's networks that no declared or existing container uses. They are recreated
// on demand.
func (p *artifactPruner) pruneNetworks(ctx context.Context, d schema.Declaration) (removed []string, err error) {
	keep := map[string]bool{}
	for _, r := range d.Resources {
		for _, declared := range r.Networks {
			keep[p.engineNetworkName(declared)] = true
		}
	}
	return p.engine.PruneNetworks(ctx, p.ownerLabels(), keep)
}

// removeUnusedNetworks removes the networks whose last container the update has removed. They cannot wait for pruning,
// because an engine has addresses for only about 30.
func (u *moduleUpdate) removeUnusedNetworks(ctx context.Context) {
	if u.engine == nil || u.snapshot.engineErr != nil || !u.mayHaveChanged() {
		return
	}
	if _, err := u.pruner.pruneNetworks(ctx, *u.node.currentDeclaration()); err != nil && ctx.Err() == nil {
		u.log.Warn("failed to remove unused networks", "error", err)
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
func (t *autoPruner) pruneIfDue(ctx context.Context, p *artifactPruner) {
	if err := appdata.ExpirePoints(p.layout.State, time.Now()); err != nil {
		p.log.Warn("failed to delete expired restore points", "error", err)
	}
	if err := appdata.ExpireUploads(p.layout.State, time.Now()); err != nil {
		p.log.Warn("failed to delete unused database dumps", "error", err)
	}
	interval, d := cmp.Or(seconds(p.cfg.PruneSeconds), defaultPruneAfter), p.node.currentDeclaration()
	if interval < 0 || d == nil || ctx.Err() != nil {
		return
	}
	if t.since.IsZero() {
		t.startInterval(p, *d)
	}
	if t.needed.add(p, *d); time.Since(t.since) < interval {
		return
	}
	out, err := p.pruneExcept(ctx, t.needed)
	t.startInterval(p, *d)
	if err != nil {
		p.log.Warn("failed to prune some unused artifacts", "error", err)
	}
	if len(out.Images)+len(out.Versions)+len(out.Networks) > 0 {
		p.log.Info("pruned unused artifacts",
			"images", strings.Join(out.Images, " "), "versions", len(out.Versions), "networks", len(out.Networks), "bytes", out.Freed)
	}
}

func (t *autoPruner) startInterval(p *artifactPruner, d schema.Declaration) {
	t.since, t.needed = time.Now(), newNeededArtifacts()
	t.needed.add(p, d)
}
