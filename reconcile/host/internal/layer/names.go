package layer

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
)

// class is the content that a name suggests, from the most valuable to the least.
type class int

const (
	ordinary   class = iota
	temporary        // counts only if it is a database
	cacheOrLog       // the same, and may be left out of a large restore point
	rebuilt          // an installed program or a known framework's cache, which never counts
)

// tomcatHome has compiled pages in its directory "work".
const tomcatHome = "/usr/local/tomcat"

var (
	// rebuiltTrees hold the state of the system, its package managers and common servers.
	rebuiltTrees = regexp.MustCompile(`^/(dev|proc|sys|bin|sbin|lib|lib64|\.mesh|var/cache/(apt|apk|dnf|yum|debconf|man|nginx)|` +
		`var/lib/(apt|dpkg|rpm|dnf|ucf|systemd|logrotate|nginx|apache2|php|varnish)|` +
		`usr/(local/)?(bin|sbin|lib|lib64|libexec|include|share/(doc|man|info|locale))|etc/(ssl/certs|alternatives|apk))(/|$)`)
	rebuiltDirectories = regexp.MustCompile(`/(__pycache__|node_modules|site-packages|storage/framework|templates_c|` +
		`\.(next|nuxt|svelte-kit|vite|astro|turbo|npm|yarn|pnpm-store|bun|pm2|gradle|m2|dotnet|gunicorn|parcel-cache|mypy_cache)|` +
		`\.(config|cache)/(configstore|[\w-]+-nodejs|chromium|google-chrome|go|go-build|pip|uv|deno|yarn|composer)|` +
		`(puppeteer_dev|playwright)_\w*profile-\w+)(/|$)`)
	cacheDirectories = regexp.MustCompile(`(?i)/(([\w.-]*[._-])?caches?|logs?)(/|$)`)
	temporaryTrees   = regexp.MustCompile(`^/(run|tmp|var/(run|lock|tmp))(/|$)`)
	// A name that only resembles tmp is not temporary: Strapi has its database in .tmp.
	temporaryDirectories = regexp.MustCompile(`(?i)/(te?mp|(client(_body)?|proxy|fastcgi|uwsgi|scgi)_temp|(flask_)?sessions?|\.aspnet)(/|$)`)
	// In dataDirectories, the application's users may choose the names.
	dataDirectories = regexp.MustCompile(`/(data|uploads?|media)(/|$)`)

	rebuiltFiles   = regexp.MustCompile(`(^/etc/(hosts|hostname|resolv\.conf|mtab|ld\.so\.cache)|\.pyc|\.tsbuildinfo|/celerybeat-schedule[\w.-]*)$`)
	logFiles       = regexp.MustCompile(`(?i)(\.log([.-][\d-]+)?(\.gz)?|/(nohup\.out|error_log|\.[0-9a-f]+-audit\.json))$`)
	temporaryFiles = regexp.MustCompile(`(?i)(\.(pid|lock|sock|swp)|-shm|/(\.\w+_history|\.viminfo|\.lesshst|\.wget-hsts|core(\.\d+)?))$`)
)

// packageIndexes change when a package is installed.
var packageIndexes = []string{"/var/lib/dpkg/status", "/lib/apk/db/installed", "/usr/lib/apk/db/installed", "/var/lib/rpm/rpmdb.sqlite"}

// Names classifies the paths of one container. It caches the class of each directory, because a cache has many files.
type Names map[string]class

func (n Names) ofDirectory(dir, workingDir string) class {
	c, known := n[dir]
	if !known {
		c = classifyDirectory(dir, workingDir)
		n[dir] = c
	}
	return c
}

// withoutWorkingDirectory removes the elements that only say where an application is installed, which may be anywhere.
func withoutWorkingDirectory(dir, workingDir string) string {
	own := path.Join("/", workingDir)
	switch {
	case sharedDirectory.MatchString(own), !subpath.Within(dir, own):
		return dir
	case dataDirectory.MatchString(own):
		return path.Join("/", path.Base(own), strings.TrimPrefix(dir, own))
	}
	return strings.TrimPrefix(dir, own)
}

func classifyDirectory(dir, workingDir string) class {
	own := path.Join("/", workingDir)
	isApplication := !sharedDirectory.MatchString(own)
	switch {
	case isApplication && subpath.Within(own, dir):
		return ordinary
	case own == tomcatHome && subpath.Within(dir, own+"/work"):
		return rebuilt
	case isApplication && subpath.Within(dir, own):
		return classifyElements(withoutWorkingDirectory(dir, own))
	case rebuiltTrees.MatchString(dir):
		return rebuilt
	case temporaryTrees.MatchString(dir):
		return max(temporary, classifyElements(dir))
	}
	return classifyElements(dir)
}

func classifyElements(dir string) class {
	if rebuiltDirectories.MatchString(dir) {
		return rebuilt
	}
	if at := dataDirectories.FindStringIndex(dir); at != nil && !cacheDirectories.MatchString(dir[:at[0]]) {
		return ordinary
	}
	switch {
	case cacheDirectories.MatchString(dir):
		return cacheOrLog
	case temporaryDirectories.MatchString(dir):
		return temporary
	}
	return ordinary
}

func (n Names) ofFile(name, workingDir string) class {
	dir := path.Dir(name)
	inherited := n.ofDirectory(dir, workingDir)
	switch {
	case inherited == rebuilt, rebuiltFiles.MatchString(name):
		return rebuilt
	case suggestsDatabase(name):
		return ordinary
	case hasDatabaseName(name): // its -shm file
		return max(inherited, temporary)
	case inherited == cacheOrLog, dataDirectories.MatchString(withoutWorkingDirectory(dir, workingDir)):
		return inherited
	case logFiles.MatchString(name):
		return cacheOrLog
	case temporaryFiles.MatchString(name):
		return temporary
	}
	return inherited
}

// Skips reports whether a [Survey] needs neither a path nor anything below it.
func (n Names) Skips(name, workingDir string, isDir bool) bool {
	if isDir {
		hasIndex := func(index string) bool { return subpath.Within(index, name) }
		return n.ofDirectory(name, workingDir) == rebuilt && !slices.ContainsFunc(packageIndexes, hasIndex)
	}
	return n.ofDirectory(path.Dir(name), workingDir) != ordinary && !suggestsDatabase(name) && !slices.Contains(packageIndexes, name)
}

// InRebuiltDirectory reports whether a path is among installed programs, or in a known framework's cache.
func (n Names) InRebuiltDirectory(name, workingDir string) bool {
	return n.ofDirectory(path.Dir(name), workingDir) == rebuilt
}

// suggestsDatabase is false for SQLite's -shm file, which a reader changes too.
func suggestsDatabase(name string) bool {
	return (hasDatabaseName(name) && !strings.HasSuffix(name, "-shm")) || isWriteAheadLog(name) || isServerFile(name)
}

func hasDatabaseName(name string) bool {
	return mountdata.IsDatabaseFile(mountdata.WithoutJournalSuffix(name), nil)
}

func isServerFile(name string) bool { return slices.Contains(mountdata.ServerFiles, path.Base(name)) }

// isWriteAheadLog matches the file in which LevelDB and RocksDB have their newest records, such as 000003.log.
func isWriteAheadLog(name string) bool {
	number, isLog := strings.CutSuffix(path.Base(name), ".log")
	return isLog && len(number) == 6 && number[0] == '0' && strings.Trim(number, "0123456789") == ""
}
