package composefile

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// persistentNodePath maps a local path in the project to the path that stores its data on the node. It
// preserves the directory layout, so that mounts of ./data and ./data/uploads overlap as they do in Docker
// Compose.
func (c *converter) persistentNodePath(name string) string {
	relative, _ := c.moduleRelativePath(name)
	return schema.Escape(path.Join("/var/lib/mesh", c.Name, "project", relative))
}

// collectPersistentDirectories fills c.persistent with the bind-mounted project directories that need
// persistent storage on the node. A directory qualifies if a container writes to it, or if its content is not
// committed to git. In both cases, deploying it as a read-only archive would not work.
func (c *converter) collectPersistentDirectories(ctx context.Context) {
	var readOnly []string
	for _, s := range c.services {
		for _, m := range c.serviceMounts(s, "") {
			switch source := realPath(m.Source); {
			case m.Type != types.VolumeTypeBind, !isWithinDir(source, c.root):
			case isRegularFile(source):
				if c.isWritableDataFile(source) && c.repository.hasCommittableContent(ctx, source) {
					c.persistent = append(c.persistent, filepath.Dir(source))
				}
			case !m.ReadOnly, !c.repository.hasCommittableContent(ctx, source), len(c.missingMountPoints(ctx, s, m.ServiceVolumeConfig)) > 0:
				c.persistent = append(c.persistent, source)
			default:
				readOnly = append(readOnly, source)
			}
		}
	}
	for _, dir := range readOnly { // a read-only mount that contains a persistent directory must be persistent too, to see the writes made there
		if slices.ContainsFunc(c.persistent, func(written string) bool { return isWithinDir(written, dir) }) {
			c.persistent = append(c.persistent, dir)
		}
	}
	slices.Sort(c.persistent)
}

// missingMountPoints returns the directories that must be created inside the read-only bind mount outer.
//
// Mounts can be nested, such as /app/node_modules inside /app. If /app is read-only, the engine cannot create
// node_modules, so that directory must already be in the source. A directory with no files for Git to commit
// counts as missing.
func (c *converter) missingMountPoints(ctx context.Context, s types.ServiceConfig, outer types.ServiceVolumeConfig) []string {
	var missing []string
	for _, inner := range s.Volumes {
		below, nested := strings.CutPrefix(inner.Target, outer.Target+"/")
		dir := filepath.Join(realPath(outer.Source), below)
		if nested && outer.ReadOnly && (inner.Type != types.VolumeTypeBind || !isRegularFile(inner.Source)) && !c.repository.hasCommittableContent(ctx, dir) {
			missing = append(missing, dir)
		}
	}
	return missing
}

// persistentParent returns the outermost persistent directory that contains the path name, or "" if there is
// none. A persistent directory is a mounted project directory whose contents are kept on the node.
func (c *converter) persistentParent(name string) string {
	for _, dir := range c.persistent {
		if isWithinDir(name, dir) {
			return dir
		}
	}
	return ""
}

// addPersistentDirectory adds resources that create dir on the node before the container starts, and fill it
// with the files that are committed under dir in Git.
func (c *containerConverter) addPersistentDirectory(ctx context.Context, dir string) {
	relative, _ := c.moduleRelativePath(dir)
	r := schema.Resource{ID: c.ids.uniqueName("directory "+relative, slugify("dir-"+relative)), Type: schema.TypeDirectory, Path: c.persistentNodePath(dir)}
	r.Owner, r.Mode = c.directoryOwnerAndMode(dir)
	c.addResource(r)
	c.resource.After = appendUnique(c.resource.After, r.ID)
	if c.repository.hasCommittableContent(ctx, dir) {
		c.addArchiveResource(dir, &r)
		c.addWarning(c.keyPath("volumes"), "%s persists at %s on the node; each release updates its committed files, "+
			"and files that git ignores are not copied", relative+"/", r.Path)
	} else {
		c.addWarning(c.keyPath("volumes"), "%s has no committed content and becomes the empty, persistent directory %s on the node; "+
			"copy existing data there", relative, r.Path)
	}
}

var numericUser = regexp.MustCompile(`^[1-9]\d*(:\d+)?$`)

// directoryOwnerAndMode returns the owner and mode that let containers write to dir on the node. If a Compose
// service mounts dir read-write and has a numeric user, that user is the owner. Otherwise the owner of the
// local directory is used.
func (c *converter) directoryOwnerAndMode(dir string) (owner, mode string) {
	if info, err := os.Stat(dir); err == nil {
		owner, mode = localOwnerAndMode(info)
	}
	for _, s := range c.services {
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind && !v.ReadOnly && isWithinDir(realPath(v.Source), dir) && numericUser.MatchString(s.User) {
				return s.User, mode
			}
		}
	}
	return owner, mode
}
