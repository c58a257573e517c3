package layer

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

var (
	// dataDirectory matches a directory that is best kept as a whole.
	dataDirectory = regexp.MustCompile(`/(data|uploads?|media)$`)
	// sharedDirectory matches a directory that has the files of unrelated programs.
	sharedDirectory = regexp.MustCompile(`^/(etc|opt|srv|root|run|tmp|home(/[^/]+)?|usr(/local)?(/share)?|var(/lib|/www|/tmp)?)?$`)
	// packageTrees get files from packages, but may also have an application's data.
	packageTrees = regexp.MustCompile(`^/(etc|usr/share)/`)
)

const (
	// maxLooseFiles is the number of single files in one directory above which the directory is named instead.
	maxLooseFiles = 5
	// installWindow is how long before the end of an installation its scripts may have written a file.
	installWindow = 10 * time.Second
)

// Survey is what the host knows about the files of one container.
type Survey struct {
	engine.Layer
	Startup Startup
	Started time.Time // the container's last start
	Served  bool      // false if it has never passed its health check
	Single  []string  // files that must not be grouped with others
	// Header returns the first bytes of a file, or nil.
	Header func(name string) []byte
}

// Bytes returns the size of all changes.
func (s Survey) Bytes() (total int64) {
	for _, c := range s.Changes {
		total += c.Size
	}
	return total
}

// HasChangesAt reports whether the container has changed a path, its journal, or anything below it.
func (s Survey) HasChangesAt(name string) bool {
	return slices.ContainsFunc(s.Changes, func(c engine.Change) bool { return written.Covers([]string{name}, c.Path) })
}

// dataFiles returns the files that count as data. A journal has the path of its database.
func (s Survey) dataFiles(names Names) (data []engine.Change) {
	installed := s.lastInstallation()
	keys := written.Names(s.FindKeys(nil))
	for _, c := range s.Changes {
		if !s.isOrdinaryFile(names, c) || written.Covers(keys, c.Path) {
			continue
		}
		// In an ignored directory, the survey lacks a server's other files.
		marksServer := s.Served && isServerFile(c.Path) && names.ofDirectory(path.Dir(c.Path), s.WorkingDir) != ordinary
		isInherited := written.Covers(s.Startup.Inherited, c.Path) && !s.Startup.Covering[c.Path]
		if !isInherited && !marksServer && (s.Startup.explains(c, s.Started) || s.isFromPackage(c, installed) || s.isCompiledStylesheet(c.Path)) {
			continue
		}
		c.Path = mountdata.WithoutJournalSuffix(c.Path)
		data = append(data, c)
	}
	return data
}

// isOrdinaryFile reports whether a change has written content under a name that is not ignored.
func (s Survey) isOrdinaryFile(names Names, c engine.Change) bool {
	return c.Mode.IsRegular() && c.Size > 0 && isWritten(c, s.Layer) && names.ofFile(c.Path, s.WorkingDir) == ordinary
}

// lastInstallation returns when the container last installed a package, or the zero time.
func (s Survey) lastInstallation() time.Time {
	for _, c := range s.Changes {
		if slices.Contains(packageIndexes, c.Path) {
			return c.Modified
		}
	}
	return time.Time{}
}

// isFromPackage relies on package managers, which give a file the time at which its package was built.
func (s Survey) isFromPackage(c engine.Change, installed time.Time) bool {
	if installed.IsZero() || !packageTrees.MatchString(c.Path) || suggestsDatabase(c.Path) || c.Source != "" {
		return false
	}
	isFromScript := !c.Modified.After(installed) && installed.Sub(c.Modified) < installWindow
	return c.Modified.Before(s.Created) || isFromScript
}

// isCompiledStylesheet reports whether a stylesheet has its source beside it.
func (s Survey) isCompiledStylesheet(name string) bool {
	stem, isStylesheet := strings.CutSuffix(strings.TrimSuffix(name, ".map"), ".css")
	hasSource := func(extension string) bool { return len(s.Header(stem+extension)) > 0 }
	return isStylesheet && slices.ContainsFunc([]string{".less", ".scss", ".sass", ".styl"}, hasSource)
}

// FindData returns the paths to keep, so that no data is lost. It prefers directories, which also cover the files of tomorrow.
func (s Survey) FindData() (paths []written.Path) {
	names := Names{}
	isIgnored := func(dir string) bool { return names.ofDirectory(dir, s.WorkingDir) != ordinary }
	addedDirs, serverDirs := map[string]bool{}, map[string]bool{}
	for _, c := range s.Changes {
		if dir := path.Dir(c.Path); isServerFile(c.Path) || (isWriteAheadLog(c.Path) && isIgnored(dir)) {
			serverDirs[dir] = true
		}
		if c.Mode.IsDir() {
			addedDirs[c.Path] = c.Added
		}
	}
	data := s.dataFiles(names)
	slices.SortStableFunc(data, func(a, b engine.Change) int { return b.Modified.Compare(a.Modified) }) // Header may read only the first
	siblings, databases, chosen := map[string]int{}, map[string]bool{}, map[string]bool{}
	for _, c := range data {
		siblings[path.Dir(c.Path)]++
		_, ofServer := mountdata.Outermost(c.Path, func(dir string) bool { return serverDirs[dir] })
		databases[c.Path] = ofServer || isWriteAheadLog(c.Path) || mountdata.IsDatabaseFile(c.Path, s.Header(c.Path))
	}
	for _, c := range data {
		name, found := mountdata.Outermost(path.Dir(c.Path), func(dir string) bool {
			return serverDirs[dir] || (!sharedDirectory.MatchString(dir) && !isIgnored(dir) && (addedDirs[dir] || dataDirectory.MatchString(dir)))
		})
		if !found {
			name = path.Dir(c.Path)
		}
		besideCode := (databases[c.Path] || isIgnored(name) || subpath.Within(s.WorkingDir, name)) && siblings[name] <= maxLooseFiles
		if slices.Contains(s.Single, c.Path) || sharedDirectory.MatchString(name) || (!found && besideCode) {
			name = c.Path
		}
		for written.CheckPath(name) != nil {
			name = path.Dir(name)
		}
		chosen[name] = true
	}
	return s.measurePaths(names, chosen, databases)
}

// measurePaths also counts the files from the start-up, such as a key, which are kept or discarded with their directory.
func (s Survey) measurePaths(names Names, chosen, databases map[string]bool) []written.Path {
	groups := map[string]written.Path{}
	for _, c := range s.Changes {
		file := mountdata.WithoutJournalSuffix(c.Path)
		name, found := mountdata.Outermost(file, func(name string) bool { return chosen[name] })
		if !found || !s.isOrdinaryFile(names, c) {
			continue
		}
		g := groups[name]
		groups[name] = written.Path{Path: name, Files: g.Files + 1, Bytes: g.Bytes + c.Size, Database: g.Database || databases[file]}
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b written.Path) int { return strings.Compare(a.Path, b.Path) })
}
