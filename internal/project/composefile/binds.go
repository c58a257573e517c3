package composefile

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/schema"
)

// importBind converts a Compose bind mount. If it mounts a single small file, that file is embedded in the
// container resource, with the target path and permissions from fileSpec. See docs/reference/compose.md for the
// other cases.
func (c *containerConverter) importBind(ctx context.Context, v types.ServiceVolumeConfig, fileSpec schema.ContainerFile) {
	m := schema.Mount{Target: v.Target, ReadOnly: v.ReadOnly}
	source := realPath(v.Source)
	relative, inside := c.moduleRelativePath(source)
	switch persistent := c.persistentParent(source); {
	case !filepath.IsAbs(v.Source):
		c.addError(c.keyPath("volumes"), "%s is not a Linux path; use a path in the project or on the node", v.Source)
	case !inside:
		m.Source, m.Create = schema.Escape(filepath.Clean(v.Source)), shouldCreateBindSource(v)
		c.addWarning(c.keyPath("volumes"), "%s is a path on the node; its content is not copied there", m.Source)
	case isRegularFile(source) && isSmallEnoughToEmbed(source) && !c.isWritableDataFile(source):
		c.importMountedFile(ctx, source, fileSpec, v.ReadOnly)
		return
	case isRegularFile(source) && !c.repository.hasCommittableContent(ctx, source):
		m.Source = c.persistentNodePath(source)
		c.addWarning(c.keyPath("volumes"), "git ignores %s; copy it to %s on the node before the first push", relative, m.Source)
	case persistent != "":
		m.Source = c.persistentNodePath(source)
		c.addPersistentDirectory(ctx, persistent)
		for _, dir := range append(c.missingMountPoints(ctx, c.service, v), source) {
			if !c.repository.hasCommittableContent(ctx, dir) {
				c.addPersistentDirectory(ctx, dir)
			}
		}
	case isRegularFile(source):
		m.Source = c.addArchiveResource(filepath.Dir(source), nil) + "/" + schema.Escape(filepath.Base(source))
	default:
		m.Source = c.addArchiveResource(source, nil)
		if ignored := c.repository.firstIgnoredPath(ctx, source); ignored != "" {
			c.addWarning(c.keyPath("volumes"), "%s/ is mounted without the files that git ignores, such as %s; "+
				"if the container needs them, commit them or mount a path on the node", relative, ignored)
		}
	}
	c.resource.Mounts = append(c.resource.Mounts, m)
}

// shouldCreateBindSource reports whether the node should create a bind mount's missing source as a directory.
// It returns false if the source ends in .sock or is a file on this machine. A directory at that path would
// prevent the real socket or file from being created. Docker Compose makes no such exception.
func shouldCreateBindSource(v types.ServiceVolumeConfig) bool {
	return v.Bind != nil && bool(v.Bind.CreateHostPath) && filepath.Ext(v.Source) != ".sock" && (!pathExists(v.Source) || isDirectory(v.Source))
}

func (c *containerConverter) importMountedFile(ctx context.Context, source string, file schema.ContainerFile, readOnly bool) {
	relative, _ := c.moduleRelativePath(source)
	mode := 0o444 // mesh-host mounts the file read-only unless its mode has a write bit
	if info, err := os.Stat(source); err == nil && info.Mode()&0o100 != 0 {
		mode |= 0o111
	}
	if !readOnly {
		mode |= 0o200
		c.addWarning(c.keyPath("volumes"), "%s is imported as configuration, which each new container gets from the release; "+
			"if writes must persist, keep it with mesh volume add", relative)
	}
	file.Mode = cmp.Or(file.Mode, fmt.Sprintf("%04o", mode))
	if c.repository.hasCommittableContent(ctx, source) && !c.placeholders.hasSecretFrom(source) {
		file.Source = relative
	} else {
		file.Content = c.declareSecretAndReturnPlaceholder(c.keyPath("volumes"), relative, types.FileObjectConfig{File: source})
	}
	c.resource.Files = append(c.resource.Files, file)
}

func isSmallEnoughToEmbed(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Size() <= schema.MaxContainerFile
}

// configExtensions lists the file name extensions that mark a configuration file. Applications are assumed
// not to write to such files.
var configExtensions = []string{".conf", ".config", ".cnf", ".env", ".sh", ".sql", ".template", ".pem", ".crt", ".key"}

// isWritableDataFile reports whether a file is mounted writable and looks like data rather than
// configuration. A writable mount alone is not enough, because authors often omit ":ro" on configuration
// files.
func (c *converter) isWritableDataFile(file string) bool {
	for _, s := range c.services {
		for _, v := range s.Volumes {
			if v.Type != types.VolumeTypeBind || v.ReadOnly || realPath(v.Source) != file {
				continue
			}
			content, err := input.ReadFile(file, schema.MaxContainerFile)
			namedLikeConfig := slices.Contains(configExtensions, filepath.Ext(v.Target)) || strings.Contains(v.Target, "/etc/")
			if err != nil || len(content) == 0 || bytes.IndexByte(content, 0) >= 0 || !namedLikeConfig {
				return true
			}
		}
	}
	return false
}

// addArchiveResource adds an archive of the local directory dir to the module. It returns the path where the
// node unpacks the archive before starting the container.
//
// If persistent is not nil, the node also syncs the unpacked files into that directory.
func (c *containerConverter) addArchiveResource(dir string, persistent *schema.Resource) string {
	relative, _ := c.moduleRelativePath(dir)
	key := "archive " + relative
	if c.source != nil && persistent != nil { // a directory can have several copies
		key += " " + persistent.Path
	}
	id := c.ids.uniqueName(key, slugify("files-"+relative))
	r := schema.Resource{ID: id, Type: schema.TypeArchive, Artifact: id, Path: "/var/lib/mesh/" + c.Name + "/" + id}
	if persistent != nil {
		r.SyncTo, r.After = persistent.Path, []string{persistent.ID}
	}
	c.module.Artifacts[id] = schema.Artifact{Kind: schema.KindArchive, Path: relative}
	c.addResource(r)
	c.resource.After = appendUnique(c.resource.After, id)
	return r.Path
}
