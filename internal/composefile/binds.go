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

// importBind converts a bind mount. file has the target and permissions to use if it becomes
// one of the container's files. docs/guides/compose.md has the rules as a table.
func (c *container) importBind(ctx context.Context, v types.ServiceVolumeConfig, file schema.ContainerFile) {
	m := schema.Mount{Target: v.Target, ReadOnly: v.ReadOnly}
	source := realPath(v.Source)
	relative, inside := c.inModule(source)
	switch persistent := c.persistentParent(source); {
	case !filepath.IsAbs(v.Source):
		c.fail(c.keyPath("volumes"), "%s is not a Linux path; use a path in the project or on the node", v.Source)
	case !inside:
		m.Source, m.Create = schema.Escape(filepath.Clean(v.Source)), createsSource(v)
		c.note(c.keyPath("volumes"), "%s is a path on the node; its content is not copied there", m.Source)
	case isRegular(source) && fitsInline(source) && !c.isWritableDataFile(source):
		c.importFile(ctx, source, file, v.ReadOnly)
		return
	case isRegular(source) && !c.repository.wouldCommit(ctx, source):
		m.Source = c.projectPath(source)
		c.note(c.keyPath("volumes"), "git ignores %s; copy it to %s on the node before the first push", relative, m.Source)
	case persistent != "":
		m.Source = c.projectPath(source)
		c.usePersistent(ctx, persistent)
		for _, dir := range append(c.missingMountPoints(ctx, c.service, v), source) {
			if !c.repository.wouldCommit(ctx, dir) {
				c.usePersistent(ctx, dir)
			}
		}
	case isRegular(source):
		m.Source = c.useArchive(filepath.Dir(source), "") + "/" + schema.Escape(filepath.Base(source))
	default:
		m.Source = c.useArchive(source, "")
		if ignored := c.repository.firstIgnored(ctx, source); ignored != "" {
			c.note(c.keyPath("volumes"), "%s/ is mounted without the files that git ignores, such as %s; "+
				"if the container needs them, commit them or mount a path on the node", relative, ignored)
		}
	}
	c.resource.Mounts = append(c.resource.Mounts, m)
}

// createsSource reports whether a missing source becomes a directory on the node. Unlike in
// Compose, a socket or a known file never does: the directory would block the real one.
func createsSource(v types.ServiceVolumeConfig) bool {
	return v.Bind != nil && bool(v.Bind.CreateHostPath) && filepath.Ext(v.Source) != ".sock" && (!exists(v.Source) || isDirectory(v.Source))
}

func (c *container) importFile(ctx context.Context, source string, file schema.ContainerFile, readOnly bool) {
	relative, _ := c.inModule(source)
	mode := 0o444 // the host mounts a file without write permission read-only
	if info, err := os.Stat(source); err == nil && info.Mode()&0o100 != 0 {
		mode |= 0o111
	}
	if !readOnly {
		mode |= 0o200
		c.note(c.keyPath("volumes"), "%s is imported as configuration, which each new container gets from the release; "+
			"if writes must persist, mount its directory instead", relative)
	}
	file.Mode = cmp.Or(file.Mode, fmt.Sprintf("%04o", mode))
	if c.repository.wouldCommit(ctx, source) {
		file.Source = relative
	} else {
		file.Content = c.secretContent(c.keyPath("volumes"), relative, types.FileObjectConfig{File: source})
	}
	c.resource.Files = append(c.resource.Files, file)
}

func fitsInline(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Size() <= schema.MaxContainerFile
}

// configExtensions are those of files that applications only read.
var configExtensions = []string{".conf", ".config", ".cnf", ".env", ".sh", ".sql", ".template", ".pem", ".crt", ".key"}

// isWritableDataFile reports whether a file is mounted writable and may hold data. Most writable
// single-file mounts are configuration whose author left out ":ro".
func (c *converter) isWritableDataFile(file string) bool {
	for _, s := range c.services {
		for _, v := range s.Volumes {
			if v.Type != types.VolumeTypeBind || v.ReadOnly || realPath(v.Source) != file {
				continue
			}
			content, err := input.ReadFile(file, schema.MaxContainerFile)
			if err != nil || len(content) == 0 || bytes.IndexByte(content, 0) >= 0 ||
				!slices.Contains(configExtensions, filepath.Ext(v.Target)) && !strings.Contains(v.Target, "/etc/") {
				return true
			}
		}
	}
	return false
}

// useArchive delivers a committed directory before the container starts, and returns its path
// on the node. If directoryID is set, the archive also updates that persistent directory.
func (c *container) useArchive(dir, directoryID string) string {
	relative, _ := c.inModule(dir)
	id := c.ids.assign("archive "+relative, slug("files-"+relative))
	r := schema.Resource{ID: id, Type: schema.TypeArchive, Artifact: id, Path: "/var/lib/mesh/" + c.Name + "/" + id}
	if directoryID != "" {
		r.SyncTo, r.After = c.projectPath(dir), []string{directoryID}
	}
	c.module.Artifacts[id] = schema.Artifact{Kind: schema.KindArchive, Path: relative}
	c.addResource(r)
	c.resource.After = appendNew(c.resource.After, id)
	return r.Path
}
