package layer

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/mountdata"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

var (
	// disposableTrees hold the state of the system, its package managers and common servers.
	disposableTrees = regexp.MustCompile(`^/(dev|proc|sys|run|tmp|bin|sbin|lib|lib64|\.mesh|var/(run|lock|tmp|log|cache)|` +
		`var/lib/(apt|dpkg|rpm|dnf|ucf|systemd|logrotate|nginx|apache2|php|varnish)|` +
		`usr/(local/)?(bin|sbin|lib|lib64|libexec|include|share/(doc|man|info|locale))|` +
		`etc/(hosts|hostname|resolv\.conf|mtab|ssl/certs|alternatives|apk))(/|$)`)
	// disposableDirectories may be anywhere. A name that only resembles tmp is not one: Strapi has its database in .tmp.
	disposableDirectories = regexp.MustCompile(`(?i)/(([\w.-]*[._-])?caches?|te?mp|(client(_body)?|proxy|fastcgi|uwsgi|scgi)_temp|` +
		`logs?|(flask_)?sessions?|__pycache__|node_modules|site-packages|` +
		`\.(next|nuxt|svelte-kit|vite|astro|turbo|npm|yarn|pnpm-store|bun|pm2|gradle|m2|dotnet|aspnet|gunicorn)|` +
		`\.config/(configstore|[\w-]+-nodejs|chromium|google-chrome|go)|storage/framework|templates_c)(/|$)`)
	disposableFiles = regexp.MustCompile(`(?i)(\.(log([.-][\d-]+)?(\.gz)?|pid|lock|sock|pyc|swp|tsbuildinfo)|-shm|` +
		`/(\.\w+_history|\.viminfo|\.lesshst|\.wget-hsts|nohup\.out|error_log|core(\.\d+)?|celerybeat-schedule[\w.-]*))$`)
	// dataDirectory matches a directory that is best kept as a whole.
	dataDirectory = regexp.MustCompile(`/(data|uploads?|media)$`)
	// sharedDirectory matches a directory that has the files of unrelated programs.
	sharedDirectory = regexp.MustCompile(`^/(etc|opt|srv|root|home(/[^/]+)?|usr(/local)?(/share)?|var(/lib|/www)?)?$`)
)

const (
	// restartWindow is how long after a restart an entrypoint may write its files again.
	restartWindow = time.Minute
	// maxLooseFiles is the number of single files in one directory above which the directory is named instead.
	maxLooseFiles = 5
	// tomcatHome has compiled pages in its directory "work".
	tomcatHome = "/usr/local/tomcat"
)

// IsDisposable reports whether a path and everything below it is a cache, a log or temporary.
// The place of the application itself counts for nothing, and some frameworks have their database in its tmp directory.
func IsDisposable(name, workingDir string) bool {
	own := path.Join("/", workingDir)
	switch {
	case sharedDirectory.MatchString(own) || own == "/tmp":
	case written.Within(own, name), name == own+"/tmp", path.Dir(name) == own+"/tmp" && hasDatabaseName(name):
		return false
	case written.Within(name, own):
		return disposableDirectories.MatchString(strings.TrimPrefix(name, own)) || (own == tomcatHome && written.Within(name, own+"/work"))
	}
	return disposableTrees.MatchString(name) || disposableDirectories.MatchString(name)
}

// Startup describes what a container writes by itself, and a new one would therefore write again.
type Startup struct {
	Ready time.Time        `json:"ready"` // when it first passed its health check
	Sizes map[string]int64 `json:"sizes"` // of the files that it had written by then
}

// Learn records the files from before s.Ready.
func (s *Startup) Learn(l engine.Layer) {
	s.Sizes = map[string]int64{}
	for _, c := range l.Changes {
		if c.Mode.IsRegular() && isWritten(c, l) && !c.Modified.After(s.Ready) {
			s.Sizes[c.Path] = c.Size
		}
	}
}

// explains reports whether the first start, or the last one, has written the file.
func (s Startup) explains(c engine.Change, started time.Time) bool {
	size, known := s.Sizes[c.Path]
	if !c.Modified.After(s.Ready) {
		return known || s.Sizes == nil // an upload can have an old time
	}
	duringRestart := started.After(s.Ready) && c.Modified.Sub(started) > -time.Second && c.Modified.Sub(started) < restartWindow
	return duringRestart && known && size == c.Size && !hasDatabaseName(c.Path) // a database changes without growing
}

// isWritten is false for a file of the image that has only got another owner or mode.
func isWritten(c engine.Change, l engine.Layer) bool { return c.Added || c.Modified.After(l.Created) }

func hasDatabaseName(name string) bool {
	return mountdata.IsDatabaseFile(mountdata.WithoutJournalSuffix(name), nil)
}

// Survey is the input of [Survey.FindData].
type Survey struct {
	engine.Layer
	Startup Startup
	Started time.Time // the container's last start
	Single  []string  // files that must not be grouped with others
	// Header returns the first bytes of a file, or nil.
	Header func(name string) []byte
}

// FindData returns the paths to keep, so that no data is lost. It prefers directories, which also cover the files of tomorrow.
func (s Survey) FindData() (paths []written.Path) {
	addedDirs, serverDirs := map[string]bool{}, map[string]bool{}
	var data []engine.Change
	for _, c := range s.Changes {
		if slices.Contains(mountdata.ServerFiles, path.Base(c.Path)) {
			serverDirs[path.Dir(c.Path)] = true
		}
		switch {
		case c.Mode.IsDir():
			addedDirs[c.Path] = c.Added
		case !c.Mode.IsRegular(), c.Size == 0, !isWritten(c, s.Layer), IsDisposable(c.Path, s.WorkingDir), s.Startup.explains(c, s.Started):
		case !disposableFiles.MatchString(c.Path) || isWriteAheadLog(c.Path):
			c.Path = mountdata.WithoutJournalSuffix(c.Path)
			data = append(data, c)
		}
	}
	slices.SortStableFunc(data, func(a, b engine.Change) int { return b.Modified.Compare(a.Modified) }) // Header may read only the first
	siblings, databases, chosen := map[string]int{}, map[string]bool{}, map[string]bool{}
	for _, c := range data {
		siblings[path.Dir(c.Path)]++
		_, ofServer := mountdata.Outermost(c.Path, func(dir string) bool { return serverDirs[dir] })
		databases[c.Path] = ofServer || isWriteAheadLog(c.Path) || mountdata.IsDatabaseFile(c.Path, s.Header(c.Path))
	}
	for _, c := range data {
		name, found := mountdata.Outermost(path.Dir(c.Path), func(dir string) bool {
			return serverDirs[dir] || (!sharedDirectory.MatchString(dir) && (addedDirs[dir] || dataDirectory.MatchString(dir)))
		})
		if !found {
			name = path.Dir(c.Path)
		}
		besideCode := (databases[c.Path] || written.Within(s.WorkingDir, name)) && siblings[name] <= maxLooseFiles
		if slices.Contains(s.Single, c.Path) || sharedDirectory.MatchString(name) || (!found && besideCode) {
			name = c.Path
		}
		for written.CheckPath(name) != nil {
			name = path.Dir(name)
		}
		chosen[name] = true
	}
	groups := map[string]written.Path{}
	for _, c := range data {
		name, _ := mountdata.Outermost(c.Path, func(name string) bool { return chosen[name] })
		g := groups[name]
		groups[name] = written.Path{Path: name, Files: g.Files + 1, Bytes: g.Bytes + c.Size, Database: g.Database || databases[c.Path]}
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b written.Path) int { return strings.Compare(a.Path, b.Path) })
}

// isWriteAheadLog matches the file in which LevelDB and RocksDB have their newest records, such as 000003.log.
func isWriteAheadLog(name string) bool {
	matches, _ := path.Match("0[0-9][0-9][0-9][0-9][0-9].log", path.Base(name))
	return matches
}
