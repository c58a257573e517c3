package layer

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

const sqliteHeader = "SQLite format 3\x00"

var (
	created = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	ready   = created.Add(5 * time.Second)
	later   = created.Add(time.Hour)
)

// added returns a layer in which the paths were created at a time. Directories end in a slash.
func added(paths string, at time.Time) engine.Layer {
	l := engine.Layer{Created: created, WorkingDir: "/app"}
	for name := range strings.FieldsSeq(paths) {
		c := engine.Change{Path: strings.TrimSuffix(name, "/"), Added: true, Size: 10, Modified: at}
		if c.Path != name {
			c.Mode = fs.ModeDir
		}
		l.Changes = append(l.Changes, c)
	}
	return l
}

func describeData(s Survey) string {
	s.Header = func(name string) []byte {
		return map[string][]byte{"/app/state": []byte(sqliteHeader), "/app/css/a.less": []byte("a {}")}[name]
	}
	s.Changes = slices.DeleteFunc(s.Changes, func(c engine.Change) bool { return Names{}.Skips(c.Path, s.WorkingDir, c.Mode.IsDir()) })
	var all []string
	for _, p := range s.FindData() {
		if all = append(all, p.Path); p.Database {
			all = append(all, "(database)")
		}
	}
	return strings.Join(all, " ")
}

func TestFindDataNamesThePathsToKeep(t *testing.T) {
	for paths, want := range map[string]string{
		"/app/notes/ /app/notes/2026/ /app/notes/2026/a.txt": "/app/notes",
		"/app/db.json /app/server.log":                       "/app/db.json",
		"/app/db.sqlite3-wal /app/db.sqlite3-shm":            "/app/db.sqlite3 (database)",
		"/app/tmp/db.sqlite3 /app/tmp/upload-1":              "/app/tmp/db.sqlite3 (database)",
		"/app/state":                                         "/app/state (database)",
		"/app/database/database.sqlite":                      "/app/database/database.sqlite (database)",
		"/app/level/ /app/level/000003.log":                  "/app/level (database)",
		"/srv/pg/PG_VERSION /srv/pg/base/1/2":                "/srv/pg (database)",
		"/w/data/pages/a.txt /w/data/meta/a /w/conf/users":   "/w/conf /w/data",
		"/app/1 /app/2 /app/3 /app/4 /app/5 /app/6 /app/x/y": "/app",
		"/etc/app.conf /notes.txt /root/.todo":               "/etc/app.conf /notes.txt /root/.todo",
		"/app/blog/post.md /app/catalog/a /app/temperature":  "/app/blog /app/catalog /app/temperature",
		"/app/\x1b[2J": "/app",

		"/app/data/ /app/data/sessions/ /app/data/sessions/a.sqlite3": "/app/data (database)",
		"/app/cache/ /app/cache/a.sqlite3 /app/cache/b.json":          "/app/cache/a.sqlite3 (database)",
		"/tmp/ /tmp/test.db":                                 "/tmp/test.db (database)",
		"/tmp/level/ /tmp/level/000003.log":                  "/tmp/level (database)",
		"/app/tmp/ /app/tmp/uploads/ /app/tmp/uploads/a.png": "/app/tmp/uploads",
		"/app/uploads/yarn.lock":                             "/app/uploads",
		"/app/data/sessions/keynote.json":                    "/app/data",
		"/app/data/logs/2027-01-08.json":                     "/app/data",
		"/srv/media/cache/a.png /srv/media/ship.log":         "/srv/media",
		"/app/data/read-only.db-shm /app/data/node_modules/a /app/cache/data/a /var/log/data/a /tmp/data/a /app/metadata/logs/a": "",
		"/app/css/custom.css": "/app/css",

		"/app/.0a1b2c-audit.json /app/application-2026-12-30.log.1 /app/css/a.css":                                            "",
		"/app/.next/cache/a.db /var/cache/man/index.db /app/celerybeat-schedule.db /app/cache/uploads/a.png":                  "",
		"/app/.next/cache/images/a /app/.next/server/app/isr.html /root/.npm/_logs/a /root/.config/nextjs-nodejs/config.json": "",
		"/app/__pycache__/a.pyc /usr/local/lib/python3.12/a.pyc /root/.cache/pip/a /root/.bash_history":                       "",
		"/var/lib/php/sessions/a /app/storage/framework/views/a.php /app/storage/logs/laravel.log /app/var/cache/prod/a":      "",
		"/var/cache/nginx/a /var/lib/nginx/body/1 /run/nginx.pid /opt/nginx/proxy_temp/1 /tmp/a.txt /app/out.log.1":           "",
	} {
		if got := describeData(Survey{Layer: added(paths, later), Startup: Startup{Ready: ready}}); got != want {
			t.Errorf("data among %q = %q, want %q", paths, got, want)
		}
	}
}

func TestWorkingDirectoryIsNeverDisposable(t *testing.T) {
	const own = "/usr/lib/node_modules/page-cache"
	for name, want := range map[string]bool{"/usr/lib": false, own + "/data/a": false, own + "/cache/a": true, "/usr/lib/other": true,
		own + "/_tmp/note": false, own + "/.tmp/data.db": false, own + "/room_temp/today": false} {
		if got := classifyDirectory(name, own) != ordinary; got != want {
			t.Errorf("%q is ignored = %t, want %t", name, got, want)
		}
	}
}

func TestDataDirectoryAboveTheWorkingDirectoryHasNoEffect(t *testing.T) {
	for own, want := range map[string]class{"/data": ordinary, "/data/app": cacheOrLog} {
		for _, name := range []string{own + "/a.log", own + "/logs/a"} {
			if got := (Names{}).ofFile(name, own); got != want {
				t.Errorf("class of %s in the working directory %s = %d, want %d", name, own, got, want)
			}
		}
	}
}

func TestFindDataIgnoresWhatEachStartWrites(t *testing.T) {
	startup := Startup{Ready: ready}
	startup.Learn(added("/app/env.js /app/a.db", created.Add(time.Second)))
	for name, c := range map[string]struct {
		change  engine.Change
		started time.Time
		isData  bool
	}{
		"written at the start":       {engine.Change{Path: "/app/env.js", Added: true, Size: 10, Modified: ready}, created, false},
		"written again at a restart": {engine.Change{Path: "/app/env.js", Added: true, Size: 10, Modified: later}, later, false},
		"only the owner has changed": {engine.Change{Path: "/app/main.js", Size: 10, Modified: created.Add(-time.Hour)}, created, false},
		"changed while serving":      {engine.Change{Path: "/app/env.js", Added: true, Size: 10, Modified: later}, created, true},
		"larger after a restart":     {engine.Change{Path: "/app/env.js", Added: true, Size: 11, Modified: later}, later, true},
		"a database after a restart": {engine.Change{Path: "/app/a.db", Added: true, Size: 10, Modified: later}, later, true},
		"an upload with an old time": {engine.Change{Path: "/app/a.jpg", Added: true, Size: 10, Modified: created.Add(-time.Hour)}, created, true},
	} {
		survey := Survey{Created: created, Changes: []engine.Change{c.change}, Startup: startup, Started: c.started}
		if got := describeData(survey); (got != "") != c.isData {
			t.Errorf("%s: data = %q, want some: %t", name, got, c.isData)
		}
	}
}

func TestFindDataIgnoresInstalledPackages(t *testing.T) {
	l := added("/var/lib/dpkg/status /etc/ld.so.cache /etc/group", later)
	l.Changes = slices.Concat(l.Changes,
		added("/etc/nanorc /etc/init.d/procps /usr/share/nano/go.nanorc /usr/bin/nano /app/old.jpg", longAgo).Changes,
		added("/etc/before.conf", later.Add(-time.Minute)).Changes, added("/etc/after.conf", later.Add(time.Second)).Changes)
	const want = "/app/old.jpg /etc/after.conf /etc/before.conf"
	if got := describeData(Survey{Layer: l, Startup: Startup{Ready: ready, Sizes: map[string]int64{}}}); got != want {
		t.Errorf("data = %q, want %q", got, want)
	}
}

func TestFindDataCountsTheStartupFilesOfADirectory(t *testing.T) {
	l := added("/app/data/key /app/env.js", ready)
	l.Changes = append(l.Changes, added("/app/data/note", later).Changes...)
	got := Survey{Layer: l, Startup: Startup{Ready: ready}, Header: func(string) []byte { return nil }}.FindData()
	if len(got) != 1 || got[0].Path != "/app/data" || got[0].Files != 2 {
		t.Errorf("data = %+v, want /app/data with 2 files", got)
	}
}
