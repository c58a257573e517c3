package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/dirsync"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
	"github.com/mesh-control/mesh/schema"
)

// directoryHandover brings into a container's project directories the files that their mounts would hide.
type directoryHandover struct{ *fileHandover }

func (t directoryHandover) prepare(ctx context.Context) error {
	for _, m := range t.w.Mounts {
		name := projectdir.Name(t.plan.module, m.Source)
		if name == "" {
			continue
		}
		var err error
		if m.ReadOnly {
			err = t.createMountPoints(m)
		} else if err = t.linkIntoNested(ctx, m); err == nil {
			err = t.fill(ctx, m)
		}
		if err != nil {
			return fmt.Errorf("prepare the directory %s: %w", name, err)
		}
	}
	return nil
}

// fill copies what the predecessor has written at a mount's target. A file that the directory has too goes into a restore point.
func (t directoryHandover) fill(ctx context.Context, m schema.Mount) error {
	v := layer.Volume{Path: path.Clean(m.Target), Dir: t.layout.Path(m.Source)}
	if t.old.ID == "" || written.Covers(slices.Concat(mountedPaths(t.old, t.written.mountedFiles(t.old)), carriedPaths(t.old)), v.Path) {
		return nil
	}
	if err := t.stop(ctx, t.old); err != nil {
		return err
	}
	survey, err := t.written.surveyPath(ctx, t.old, v.Path)
	if err != nil {
		return err
	}
	if !survey.HasChangesAt(v.Path) {
		return nil
	}
	var complete bool
	survey.Layer, complete = v.WithoutCollisions(survey.Layer)
	if err := mirror.CheckSpace(v.Dir, survey.Bytes()); err != nil {
		return faultError{err, schema.Fault{Reason: schema.FaultDiskFull}}
	}
	if complete {
		t.taken = append(t.taken, v.Path)
	}
	return t.written.mergeFiles(ctx, t.old, v, survey)
}

// linkIntoNested gives each directory that is mounted over its own place in outer the files that were written there before.
func (t directoryHandover) linkIntoNested(ctx context.Context, outer schema.Mount) error {
	hadMount := func(target string) bool {
		return slices.ContainsFunc(t.old.Mounts, func(m engine.Mount) bool { return m.Target == path.Clean(target) })
	}
	for _, inner := range t.w.Mounts {
		below, isNested := projectdir.Below(projectdir.Name(t.plan.module, inner.Source), projectdir.Name(t.plan.module, outer.Source))
		if !isNested || path.Clean(inner.Target) != path.Join(outer.Target, below) {
			continue
		}
		nested := dirsync.Nested{Outer: t.layout.Path(outer.Source), Below: below, Inner: t.layout.Path(inner.Source)}
		wroteToOuter := hadMount(outer.Target) && !hadMount(inner.Target)
		if !wroteToOuter && nested.IsLinked() {
			continue
		}
		if wroteToOuter {
			if err := t.stop(ctx, t.old); err != nil {
				return err
			}
		}
		// Neither a rollback nor a restore, which has no predecessor, may be refused.
		isFirstMerge := wroteToOuter && !nested.IsLinked() && t.isMounted(nested.Inner)
		isRollback := t.plan.restoring || t.plan.release.returnsTo(t.w)
		conflicts, err := nested.Link(isFirstMerge && !isRollback)
		if err != nil {
			return err
		}
		if len(conflicts) > 0 {
			t.notes = append(t.notes, fmt.Sprintf("%s gets %s from the mount at %s; the other version of each stays in %s on the node",
				t.w.ID, shortlist.Join(conflicts, ", ", 5), inner.Target, path.Join(nested.Outer, below)))
		}
	}
	return nil
}

// isMounted reports whether one of the module's containers had a directory when the update started.
func (t directoryHandover) isMounted(dir string) bool {
	return slices.ContainsFunc(t.plan.snapshot.allContainers(), func(c engine.Container) bool {
		return slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Source == dir })
	})
}

// createMountPoints creates the targets of the mounts inside a read-only one, which the engine cannot.
func (t directoryHandover) createMountPoints(outer schema.Mount) error {
	isFile := map[string]bool{} // by target
	for _, m := range t.declared {
		info, err := os.Stat(t.plan.paths.resolvePath(m.Source))
		isFile[m.Target] = err == nil && !info.IsDir()
	}
	for _, entry := range t.w.Tmpfs {
		target, _, _ := strings.Cut(entry, ":")
		isFile[target] = false
	}
	for _, f := range t.w.Files {
		isFile[f.Target] = true
	}
	root, err := os.OpenRoot(t.layout.Path(outer.Source))
	if err != nil {
		return err
	}
	defer root.Close()
	for target := range isFile {
		if below, ok := strings.CutPrefix(path.Clean(target), path.Clean(outer.Target)+"/"); ok {
			if err := createMountPoint(root, below, isFile[target]); err != nil {
				return err
			}
		}
	}
	return nil
}

func createMountPoint(root *os.Root, name string, isFile bool) error {
	if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return nil //nolint:nilerr // the engine reports a target that it cannot use
	}
	if !isFile {
		return root.MkdirAll(name, 0o755)
	}
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	return root.WriteFile(name, nil, 0o644)
}
