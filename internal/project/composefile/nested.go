package composefile

import (
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/subpath"
)

// maxNestedMounts limits the mounts that [containerConverter.withNestedMounts] adds, whose number could be quadratic.
const maxNestedMounts = 100

// withNestedMounts adds to a service's mounts those that share files between nested directories of the project. On the node,
// ./storage/public is not inside ./storage, so a container that mounts the latter also mounts the former, in its place.
func (c *containerConverter) withNestedMounts(mounts []mount) []mount {
	all := slices.Clone(mounts)
	sources := sync.OnceValue(c.mountedSources)
	for _, outer := range mounts {
		dir, inProject := c.projectSource(outer)
		if !inProject {
			continue
		}
		for _, source := range sources() {
			below, isNested := strings.CutPrefix(source, dir+"/")
			if !isNested || !c.isDirectorySource(source) || !c.isWritten(source) {
				continue
			}
			inner := outer
			inner.Source = source
			inner.Target = path.Join(outer.Target, below)
			if !isCovered(inner.Target, outer, mounts) {
				all = append(all, inner)
			}
			if len(all) > len(mounts)+maxNestedMounts {
				c.addError(c.keyPath("volumes"), "more than %d mounted directories are inside those of this service; mount only the outer ones", maxNestedMounts)
				return mounts
			}
		}
	}
	return all
}

// isCovered reports whether another mount hides outer at target.
func isCovered(target string, outer mount, mounts []mount) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool { return subpath.Within(target, m.Target) && !subpath.Within(outer.Target, m.Target) })
}

// projectSource returns the path in the project that a mount binds.
func (c *converter) projectSource(m mount) (source string, ok bool) {
	if m.Type != types.VolumeTypeBind || !isWithinDir(m.Source, mountPoint) {
		return "", false
	}
	return c.source.resolve(m.Source)
}

// mountedSources returns the project's paths that any service mounts.
func (c *converter) mountedSources() (sources []string) {
	for _, s := range c.services {
		for _, m := range c.serviceMounts(s, "") {
			if source, ok := c.projectSource(m); ok && !c.hasInlineContent(s, m) {
				sources = append(sources, source)
			}
		}
	}
	slices.Sort(sources)
	return slices.Compact(sources)
}

func (c *converter) hasInlineContent(s types.ServiceConfig, m mount) bool {
	_, isInline := c.source.contents[[2]string{s.Name, m.Target}]
	return isInline
}

// isDirectorySource reports whether a mounted path is a directory, or is missing and becomes one.
func (c *converter) isDirectorySource(source string) bool {
	mode, _, exists := c.source.stat(source)
	if exists {
		return !mode.IsRegular()
	}
	return !looksLikeSettings(source)
}

// isWritten reports whether a path of the project is in a writable mount of any service.
func (c *converter) isWritten(source string) bool {
	return slices.ContainsFunc(c.writtenSources(), func(written string) bool { return subpath.Within(source, written) })
}

// checkFileIsShared refuses the mount of a data file that some container would see as another file, through its directory.
func (c *containerConverter) checkFileIsShared(file string) {
	for _, s := range c.services {
		mounts := c.serviceMounts(s, "")
		for _, outer := range mounts {
			dir, inProject := c.projectSource(outer)
			below, isNested := strings.CutPrefix(file, dir+"/")
			if !inProject || !isNested || outer.ReadOnly || isCovered(path.Join(outer.Target, below), outer, mounts) {
				continue
			}
			relative, _ := c.source.relativePath(file)
			c.addError(c.keyPath("volumes"), "%s would not be the file that %s has in its mount at %s; mount the file's directory, or add :ro to configuration",
				relative, s.Name, outer.Target)
			return
		}
	}
}
