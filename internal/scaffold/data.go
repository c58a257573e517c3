package scaffold

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

var (
	// temporaryPath matches the volumes whose content need not survive a deploy.
	temporaryPath = regexp.MustCompile(`^(/var)?/(tmp|run|log|cache)(/|$)|^/sys/|/node_modules$`)
	sqliteFile    = regexp.MustCompile("[\"'`](?:sqlite3?(?:\\+\\w+)?:///|file:)?([\\w./-]*\\w\\.(?:db|sqlite3?))[\"'`?]")
	dataVariable  = regexp.MustCompile(`\bDATA_(?:DIR|DIRECTORY|PATH)\b["'\])]*(?:, *| *(?:\|\||\?\?|or|:?=) *)["']([\w./-]*\w)/?["']`)
	databaseFile  = regexp.MustCompile(`\.(db|sqlite3?)(-\w+)?$|(^|/)\.[^/]*$`)
	volumeUnsafe  = regexp.MustCompile(`[^a-z0-9]+`)
)

// mountImageVolumes names the Dockerfile's volumes, so that a new container gets the old one's data.
func (p *project) mountImageVolumes(storage Storage) {
	for _, dir := range storage.Volumes {
		switch {
		case temporaryPath.MatchString(dir):
		case slices.ContainsFunc(storage.Destinations, func(copied string) bool { return subpath.Within(copied, dir) }):
			p.addDecision(`VOLUME %s is not kept across deploys, because it would hide new versions of the files that are copied there; `+
				`for data, add a "volume" to "mounts"`, dir)
		default:
			p.mountVolume(dir)
		}
	}
}

// mountDataDirectory gives a volume to the directory of a SQLite database, or to the default of DATA_DIR. workingDir is
// empty if unknown. isWritable reports whether the program could write to a new volume at a path.
func (p *project) mountDataDirectory(source, workingDir string, isWritable func(dir string) bool) {
	if p.framework.sqlite != nil && !p.ownImage { // the row moves the database
		return
	}
	var dir string
	if m := dataVariable.FindStringSubmatch(source); m != nil {
		dir = path.Clean(m[1])
	} else if m := sqliteFile.FindStringSubmatch(source); m != nil && strings.Contains(strings.ToLower(source), "sqlite") {
		p.sqlitePath = m[1]
		dir = path.Dir(m[1])
	} else {
		return
	}
	if !path.IsAbs(dir) {
		dir = path.Join(workingDir, dir)
	}
	switch {
	case temporaryPath.MatchString(dir) || p.isMounted(dir):
	case !path.IsAbs(dir) && len(p.container.Mounts) > 0: // probably in one of the image's volumes
	case !path.IsAbs(dir) || subpath.Within(workingDir, dir) || p.hasProjectFilesIn(dir, workingDir) || !isWritable(dir):
		// No volume is safe here. configureDatabases reports a database, and the first deploy after a write names other data.
	default:
		p.mountVolume(dir)
	}
}

// flagUnmountedSQLite explains how to give a volume to a database for whose own directory none is safe.
func (p *project) flagUnmountedSQLite() {
	p.addDecision("the project uses SQLite, but has no volume; make it store %s in %s, and run: mesh volume add %s/%s %[2]s",
		cmp.Or(p.sqlitePath, "its file"), dataDirectory, p.Module.Name, server)
}

// hasProjectFilesIn reports whether a volume at dir would hide later versions of committed files.
func (p *project) hasProjectFilesIn(dir, workingDir string) bool {
	return slices.ContainsFunc(p.fileNames(), func(name string) bool {
		return subpath.Within(path.Join(workingDir, name), dir) && !databaseFile.MatchString(name)
	})
}

func (p *project) isMounted(dir string) bool {
	return slices.ContainsFunc(p.container.Mounts, func(m schema.Mount) bool { return subpath.Within(dir, m.Target) })
}

func (p *project) mountVolume(dir string) {
	if p.isMounted(dir) {
		return
	}
	name := strings.Trim(volumeUnsafe.ReplaceAllString(strings.ToLower(path.Base(dir)), "-"), "-")
	if name == "" || len(name) > 63 || slices.ContainsFunc(p.container.Mounts, func(m schema.Mount) bool { return m.Volume == name }) {
		name = fmt.Sprintf("data_%d", len(p.container.Mounts)+1)
	}
	p.container.Mounts = append(p.container.Mounts, schema.Mount{Volume: name, Target: dir})
	p.addWarning("%s is kept across deploys, in the volume %s", dir, name)
}
