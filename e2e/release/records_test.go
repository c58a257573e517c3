//go:build packages

package release

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// The sources of a [recordsApp].
const (
	onGitHost = "git host"
	hosted    = "hosted"
	snapshot  = "snapshot"
)

// recordsApp is an application that needs no compiler; see testdata/records.
type recordsApp struct {
	name, source string
	store        string // a provision, "volume", or empty
	port         int
}

// The applications with a route.
var (
	routed    = recordsApp{"shop", onGitHost, "postgresql", 8090}
	staffOnly = recordsApp{"staff", onGitHost, "", 8091}
)

// write creates a version of the application on a machine, and commits it. With PostgreSQL, each run of its release job adds a record.
func (a recordsApp) write(m machine, version string) {
	m.t.Helper()
	type object = map[string]any
	env := object{"STORE": a.store, "KEY": "${secret.key}"}
	server := object{
		"id": "server", "type": "container", "artifact": "app", "env": env, "health": object{"path": "/", "interval": 1},
		"ports": []object{{"container": a.port}},
	}
	module := object{
		"name": a.name, "artifacts": object{"app": object{"kind": "image", "dockerfile": "Dockerfile"}},
		"own-secrets": object{"key": "/etc/" + a.name + "/key"}, "resources": []object{server},
	}
	if a == routed || a == staffOnly {
		server["routes"] = []object{{"port": a.port}}
	}
	switch a.store {
	case "":
	case "volume":
		server["mounts"] = []object{{"volume": "data", "target": "/data"}}
	default:
		module["requires"] = []object{{"name": a.store}}
		for _, field := range []string{"url", "host", "port", "user", "password", "database"} {
			env["DB_"+strings.ToUpper(field)] = "${provision." + a.store + "." + field + "}"
		}
	}
	if a.store == "postgresql" {
		module["resources"] = []object{server, {
			"id": "migrate", "type": "job", "when": "release", "artifact": "app", "env": env,
			"command": []string{"sh", "-c", "QUERY_STRING=migration-" + version + " /www/cgi-bin/records"},
		}}
	}
	manifest, err := json.Marshal(module)
	must(m.t, err)
	program, err := os.ReadFile("testdata/records/records")
	must(m.t, err)
	base := cmp.Or(map[string]string{"postgresql": "postgres:installed", "mysql": "mesh-mysql:installed"}[a.store], "busybox:1")
	dockerfile := fmt.Sprintf(`FROM local.mesh/%s
COPY records /www/cgi-bin/
COPY version /version
COPY version /www/index.html
STOPSIGNAL SIGKILL
ENTRYPOINT []
CMD ["busybox", "httpd", "-f", "-p", "%d", "-h", "/www"]`, base, a.port)
	m.shell(`git init -q --initial-branch=main "/srv/apps/$1" 2>/dev/null; cd "/srv/apps/$1"
echo "$2" >version; printf %s "$3" >module.json; printf %s "$4" >Dockerfile; printf %s "$5" >records; chmod +x records
git add -A; git commit -qm "Version $2"`, a.name, version, string(manifest), dockerfile, string(program))
}

// launch deploys the first version on a node.
func (a recordsApp) launch(m, git machine, node string) {
	m.t.Helper()
	a.write(m, "1")
	m.shell(`cd "/srv/apps/$1"; `+map[string]string{
		onGitHost: `git remote add origin "http://$3/$1.git"; git push -q origin main; cd /; mesh repo add "http://$3/$1.git"; mesh build "$1"
mesh assign "$1" --node "$2"; mesh deploy "$1" --yes`,
		hosted: `. /srv/mesh/addresses.sh; git clone -q --bare . "$repositories/$1.git"; git remote add origin "$repositories/$1.git"; cd /
mesh repo add "$git_url/$1.git" --watch "/var/lib/mesh/repositories/$1.git"; mesh build "$1"
mesh assign "$1" --node "$2"; mesh deploy "$1" --yes`,
		snapshot: `mesh launch --yes`,
	}[a.source], a.name, node, git.Address)
}

// push publishes another version, and builds it.
func (a recordsApp) push(m machine, version string) {
	m.t.Helper()
	a.write(m, version)
	m.shell(`git -C "/srv/apps/$1" push -q origin main; mesh repo refresh; mesh build "$1"`, a.name)
}

// request stores a record unless it is empty, and returns the application's page.
func (a recordsApp) request(m machine, record string) string {
	m.t.Helper()
	page := m.shell(`curl -fsS --max-time 60 "http://$1:$2/cgi-bin/records?$3"`, m.Address, strconv.Itoa(a.port), record)
	if a.store != "" && !strings.Contains(page, "\n"+record) {
		m.t.Errorf("%s has not stored %q:\n%s", a.name, record, page)
	}
	return page
}
