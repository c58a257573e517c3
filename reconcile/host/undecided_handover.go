package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// errNotInherited means that a new container may have only a part of its predecessor's undecided data, and must not start.
var errNotInherited = errors.New("copy the data outside volumes into the new container")

// inheritance copies undecided data, which is neither kept nor discarded, into a new container. The host does that for every
// replacement, so it does not depend on the controller's check.
type inheritance struct {
	handover  *fileHandover
	files     *writtenFiles
	container string
	image     layer.Opener
	complete  []string // the paths from which all of the predecessor's files have been copied
	record    layer.Startup
}

// inherit completes a new container's files. fromPredecessor is false after an attempt has ended with [errNotInherited].
func (t *fileHandover) inherit(ctx context.Context, id string, fromPredecessor bool) error {
	image, done := t.openImage(ctx, t.store.engineImageName(t.w.Image), t.w.ID, newImageRun)
	defer done()
	in := inheritance{handover: t, files: t.written, container: id, image: image}
	in.record = layer.Startup{Covering: map[string]bool{}, Sources: map[string]string{}}
	if err := in.copyParked(ctx); err != nil {
		return err
	}
	if t.old.ID == "" {
		return t.written.saveStartup(id, in.record)
	}
	if fromPredecessor && !t.w.ReadOnly {
		if err := in.copyFromPredecessor(ctx); err != nil {
			return fmt.Errorf("%w: %w", errNotInherited, err)
		}
	}
	if err := t.written.saveStartup(id, in.record); err != nil {
		return fmt.Errorf("%w: %w", errNotInherited, err)
	}
	t.written.taken.Store(t.old.ID, slices.Concat(t.taken, in.complete))
	return nil
}

// separateParked returns the mounts without the volumes that only park data. Those that cannot be copied into the container's
// own files become kept.
func (t *fileHandover) separateParked(all []schema.Mount) (kept []schema.Mount, _ error) {
	module := schema.ModuleOf(t.w.ID)
	rules := schema.PathRulesOf(t.w.Labels)
	for _, m := range all {
		covers := func(other schema.Mount) bool {
			return other.Volume != m.Volume && subpath.Within(m.Target, other.Target)
		}
		v := layer.Volume{Path: m.Target, Dir: t.dirs[m.Volume]}
		isMounted := slices.ContainsFunc(t.old.Mounts, func(old engine.Mount) bool { return old.Source == v.Dir }) // by an older host
		isDecided := isMounted || slices.Contains(rules.Keep, m.Target) || slices.ContainsFunc(slices.Concat(t.declared, all), covers)
		if t.written.parking.sourceOf(module, m.Volume) != "" && !isDecided && t.w.run == "" && !t.w.ReadOnly {
			if !copies.IsAdded(t.w.ID) && !written.Covers(rules.Discard, m.Target) {
				t.parked = append(t.parked, m)
			}
			continue
		}
		if err := t.written.parking.keep(module, m.Volume); err != nil {
			return nil, err
		}
		kept = append(kept, m)
	}
	return kept, nil
}

func (in *inheritance) copyParked(ctx context.Context) error {
	for _, m := range in.handover.parked {
		if err := in.copyVolume(ctx, layer.Volume{Path: m.Target, Dir: in.handover.dirs[m.Volume]}); err != nil {
			return fmt.Errorf("copy %s into the new container: %w", m.Target, err)
		}
		in.record.Sources[m.Volume] = in.files.parking.sourceOf(in.handover.plan.module, m.Volume)
	}
	return nil
}

// settledPaths returns those that the new container discards, or at which it has no files of its own.
func (in *inheritance) settledPaths() []string {
	t := in.handover
	settled := slices.Concat(schema.PathRulesOf(t.w.Labels).Discard, t.linked)
	for _, m := range slices.Concat(t.declared, t.w.Mounts) {
		settled = append(settled, path.Clean(m.Target))
	}
	for _, v := range t.carried {
		settled = append(settled, v.Path)
	}
	for _, entry := range t.w.Tmpfs {
		target, _, _ := strings.Cut(entry, ":")
		settled = append(settled, target)
	}
	return settled
}

// copyFromPredecessor stops the predecessor only if it has undecided data. Keys do not change while it serves.
func (in *inheritance) copyFromPredecessor(ctx context.Context) error {
	t := in.handover
	settled := in.settledPaths()
	data, err := in.files.findData(ctx, t.old, settled)
	if err != nil {
		return err
	}
	if hasMoreThanKeys(keepable(data)) {
		if err := t.stop(ctx, t.old); err != nil {
			return err
		}
		data, err = in.files.findData(ctx, t.old, settled)
		if err != nil {
			return err
		}
	}
	for _, p := range keepable(data) {
		if err := in.copyPath(ctx, p, settled); err != nil {
			return fmt.Errorf("%s: %w", p.Path, err)
		}
		if !in.omitsFiles(p.Path, settled) {
			in.complete = append(in.complete, p.Path)
		}
	}
	return nil
}

// omitsFiles reports whether a new mount below dir may cover files of the predecessor that have been copied nowhere.
func (in *inheritance) omitsFiles(dir string, settled []string) bool {
	t := in.handover
	accounted := slices.Concat(t.taken, mountedPaths(t.old, nil), carriedPaths(t.old), schema.PathRulesOf(t.w.Labels).Discard)
	return slices.ContainsFunc(settled, func(name string) bool { return subpath.Within(name, dir) && !written.Covers(accounted, name) })
}

func (in *inheritance) copyPath(ctx context.Context, p written.Path, settled []string) error {
	dir, err := in.files.makeStagingDirectory(2 * p.Bytes) // the container gets a copy too
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	v := layer.Volume{Path: p.Path, Dir: dir}
	if err := in.files.storeUndecided(ctx, in.handover.old, v, settled); err != nil {
		return err
	}
	return in.copyVolume(ctx, v)
}

func (in *inheritance) copyVolume(ctx context.Context, v layer.Volume) error {
	t := in.handover
	overlap, err := t.compareWithImage(v, in.image)
	if err != nil {
		return err
	}
	if err := t.carryInto(ctx, in.container, v, layer.PackOptions{Detached: true}); err != nil {
		return err
	}
	in.record.Inherited = append(in.record.Inherited, v.Path)
	maps.Copy(in.record.Covering, overlap.Covering)
	for _, name := range overlap.Outdated { // the next start-up's edit is no data either
		in.record.Covering[name] = true
	}
	return in.files.syncContainer(ctx, in.container, v.Dir)
}

// syncContainer makes a container's files durable, before their other copy is deleted. fallback is a directory on the file system
// to flush if the engine does not name the container's.
func (wf *writtenFiles) syncContainer(ctx context.Context, id, fallback string) error {
	changes, err := wf.engine.ReadLayer(ctx, id, func(string, string) bool { return true })
	if err != nil {
		return err
	}
	return layer.SyncFileSystem(cmp.Or(changes.Upper, fallback))
}
