package layer

import (
	"io/fs"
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
	s.Header = func(name string) []byte { return map[string][]byte{"/app/state": []byte(sqliteHeader)}[name] }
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

		"/app/.next/cache/images/a /app/.next/server/app/isr.html /root/.npm/_logs/a /root/.config/nextjs-nodejs/config.json": "",
		"/app/__pycache__/a.pyc /usr/local/lib/python3.12/a.pyc /root/.cache/pip/a /root/.bash_history":                       "",
		"/var/lib/php/sessions/a /app/storage/framework/views/a.php /app/storage/logs/laravel.log /app/var/cache/prod/a":      "",
		"/var/cache/nginx/a /var/lib/nginx/body/1 /run/nginx.pid /opt/nginx/proxy_temp/1 /tmp/a.db /app/out.log.1":            "",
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
		if got := IsDisposable(name, own); got != want {
			t.Errorf("IsDisposable(%q) = %t, want %t", name, got, want)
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
		survey := Survey{Layer: engine.Layer{Created: created, Changes: []engine.Change{c.change}}, Startup: startup, Started: c.started}
		if got := describeData(survey); (got != "") != c.isData {
			t.Errorf("%s: data = %q, want some: %t", name, got, c.isData)
		}
	}
}
