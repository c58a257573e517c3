package composefile

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// projectPath returns the persistent place of a project path on the node. The project's layout
// is kept, so that mounts of ./data and ./data/uploads overlap as they do in Compose.
func (c *converter) projectPath(name string) string {
	relative, _ := c.inModule(name)
	return schema.Escape(path.Join("/var/lib/mesh", c.Name, "project", relative))
}

// findPersistentDirectories lists the mounted project directories that cannot be read-only
// archives, because they are written to or have content that is not committed.
func (c *converter) findPersistentDirectories(ctx context.Context) {
	var readOnly []string
	for _, s := range c.services {
		for _, m := range c.mountsOf(s, "") {
			switch source := realPath(m.Source); {
			case m.Type != types.VolumeTypeBind, !within(source, c.root):
			case isRegular(source):
				if c.isWritableDataFile(source) && c.repository.wouldCommit(ctx, source) {
					c.persistent = append(c.persistent, filepath.Dir(source))
				}
			case !m.ReadOnly, !c.repository.wouldCommit(ctx, source), len(c.missingMountPoints(ctx, s, m.ServiceVolumeConfig)) > 0:
				c.persistent = append(c.persistent, source)
			default:
				readOnly = append(readOnly, source)
			}
		}
	}
	for _, dir := range readOnly { // its reader must see what others write below it
		if slices.ContainsFunc(c.persistent, func(written string) bool { return within(written, dir) }) {
			c.persistent = append(c.persistent, dir)
		}
	}
	slices.Sort(c.persistent)
}

// missingMountPoints returns the uncommitted directories, such as node_modules, on which
// volumes are mounted inside a read-only bind mount. The engine cannot create them there.
func (c *converter) missingMountPoints(ctx context.Context, s types.ServiceConfig, outer types.ServiceVolumeConfig) []string {
	var missing []string
	for _, inner := range s.Volumes {
		below, nested := strings.CutPrefix(inner.Target, outer.Target+"/")
		dir := filepath.Join(realPath(outer.Source), below)
		if nested && outer.ReadOnly && (inner.Type != types.VolumeTypeBind || !isRegular(inner.Source)) && !c.repository.wouldCommit(ctx, dir) {
			missing = append(missing, dir)
		}
	}
	return missing
}

// persistentParent returns the outermost persistent directory that contains name, or "".
func (c *converter) persistentParent(name string) string {
	for _, dir := range c.persistent {
		if within(name, dir) {
			return dir
		}
	}
	return ""
}

// usePersistent creates a persistent directory, with its committed content, before the
// container starts.
func (c *container) usePersistent(ctx context.Context, dir string) {
	relative, _ := c.inModule(dir)
	r := schema.Resource{ID: c.ids.assign("directory "+relative, slug("dir-"+relative)), Type: schema.TypeDirectory, Path: c.projectPath(dir)}
	r.Owner, r.Mode = c.permissions(dir)
	c.addResource(r)
	c.resource.After = appendNew(c.resource.After, r.ID)
	if c.repository.wouldCommit(ctx, dir) {
		c.useArchive(dir, r.ID)
		c.note(c.keyPath("volumes"), "%s persists at %s on the node; each release updates its committed files, "+
			"and files that git ignores are not copied", relative+"/", r.Path)
	} else {
		c.note(c.keyPath("volumes"), "%s has no committed content and becomes the empty, persistent directory %s on the node; "+
			"copy existing data there", relative, r.Path)
	}
}

var numericUser = regexp.MustCompile(`^[1-9]\d*(:\d+)?$`)

// permissions returns the owner and mode that let containers write to a directory: the numeric
// user of a service that writes there, or else the owner that works on this machine.
func (c *converter) permissions(dir string) (owner, mode string) {
	if info, err := os.Stat(dir); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
			owner = fmt.Sprintf("%d:%d", stat.Uid, stat.Gid)
		}
		if info.Mode().Perm() == 0o777 {
			mode = "0777"
		}
	}
	for _, s := range c.services {
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind && !v.ReadOnly && within(realPath(v.Source), dir) && numericUser.MatchString(s.User) {
				return s.User, mode
			}
		}
	}
	return owner, mode
}
