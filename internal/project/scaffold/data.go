package scaffold

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

var (
	// temporaryPath matches the volumes whose content need not survive a deploy.
	temporaryPath = regexp.MustCompile(`^(/var)?/(tmp|run|log|cache)(/|$)|^/sys/|/node_modules$`)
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

// usesSQLite reports whether a project that has no driver for a database server depends on SQLite. Python's driver is built in, so
// only an import declares it, or a library that has no other to use.
func (p *project) usesSQLite() bool {
	if slices.Contains(p.declaredDatabases(), "sqlite") || p.dependsOn("django", "flask-sqlalchemy", "sqlalchemy", "sqlmodel") {
		return true
	}
	_, language := p.detectLanguage()
	return language == buildrules.Python && strings.Contains(p.concatenateSourceFiles(language), "import sqlite3")
}

// mountSQLiteVolume adds a volume for databases whose paths only the project's code knows. The jobs and workers get it too.
func (p *project) mountSQLiteVolume() {
	p.mountVolume(dataDirectory)
	const requirement = "the project uses SQLite; every database file must be in " + dataDirectory
	pointsIntoVolume := func(value string) bool { return procfile.PointsInto(value, dataDirectory) }
	values := slices.AppendSeq(slices.Collect(maps.Values(p.options.Variables)), maps.Values(p.image.Env))
	if slices.ContainsFunc(values, pointsIntoVolume) {
		p.addWarning(requirement)
	} else {
		p.addDecision(requirement + ", so set its path in the env file or the code")
	}
	if p.ownImage && !rootUser.MatchString(p.imageUser) {
		p.addDecision("%s runs as %s, who can write to the volume only if the image has %s with that owner", p.From, p.imageUser, dataDirectory)
	}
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
