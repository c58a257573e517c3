//go:build packages

package release

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestSetUpUsedServer installs a mesh on a server that has Debian's PostgreSQL and nginx, but no Docker. Its apt skips recommended
// packages, has no lists, and is locked for a minute.
func TestSetUpUsedServer(t *testing.T) {
	l := startOwnLab(t, "used", 2)
	p := publicServers{server: findMachine(t, l, "m1"), workstation: findMachine(t, l, "m2"), internet: findMachine(t, l, "git")}
	p.prepare(t, p.server)
	s := usedServer{p}
	s.startOwnServices()
	s.moveDockerToMirror()

	refusal := p.user("if "+p.setupCommand()+" --agree-tos; then exit 1; fi", "nginx", "--behind-proxy")
	if strings.Contains(refusal, "uploading") {
		t.Error("setup uploaded a file before it reported the conflict")
	}

	recipe := p.tutorial("setup.md")
	recipe = recipe[slices.IndexFunc(recipe, func(block string) bool { return strings.HasPrefix(block, "stream {") }):]
	s.configureNginx(recipe[0], recipe[1], recipe[2])
	stopWatching := s.watchOwnServices()
	s.lockApt()
	p.user(p.withPebble(recipe[3])+" --agree-tos", "Could not get lock", "the mesh is ready")
	for _, block := range p.tutorial("tutorial.md")[1:3] {
		p.user(block)
	}
	p.user("curl -fsS https://shop.apps.example.test", "hello")
	p.user("curl -fsSL http://shop.apps.example.test", "hello")
	if out := p.user(`mesh database shell shop -- -Atc "SELECT 'tea' || 'pot'"`, "teapot"); strings.Contains(out, throughSSH) {
		t.Error("the CLI used SSH, want port 443")
	}
	if got, want := stopWatching(), "own row\nown site"; got != want {
		t.Errorf("responses of the owner's services = %q, want only %q", got, want)
	}
}

type usedServer struct{ publicServers }

func (s usedServer) startOwnServices() {
	s.server.installDebianPackages("nginx", "libnginx-mod-stream")
	s.server.shell(`version=$(ls /usr/lib/postgresql | tail -1)
rm -rf /etc/postgresql/* /var/lib/postgresql/*
pg_createcluster --port 5432 --start "$version" main
cd /; su postgres -c "psql -qc \"CREATE TABLE own AS SELECT 'own row'; ALTER ROLE postgres PASSWORD 'own'\""
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own.test -keyout /srv/own.key -out /srv/own.pem
cat >/etc/nginx/sites-enabled/default <<'END'
server {
  listen 80 default_server;
  include /srv/listen.conf;
  ssl_certificate /srv/own.pem;
  ssl_certificate_key /srv/own.key;
  return 200 "own site\n";
}
END
echo 'listen 443 ssl;' >/srv/listen.conf
if [ -s /run/nginx.pid ]; then nginx -s reload; else nginx; fi`)
}

// moveDockerToMirror uninstalls the engines, and makes the lab's git machine the only source of packages.
func (s usedServer) moveDockerToMirror() {
	t := s.server.t
	const publish = `cd "$1"; apt-get download -qq -o APT::Sandbox::User=root docker.io apparmor
for deb in *.deb; do
  dpkg-deb --field "$deb"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$deb" "$(stat -c %s "$deb")" "$(sha256sum <"$deb" | cut -c -64)"
done >Packages
cp -r . "$0"`
	must(t, run(exec.CommandContext(t.Context(), "sh", "-ec", publish, s.internet.Path("/srv/www/debian"), t.TempDir())))
	s.server.shell(`engine=$(cat /run/docker.pid)
dpkg --remove --force-depends docker.io podman
while kill "$engine" 2>/dev/null; do sleep 2; done
if command -v dockerd || [ -e /run/docker.sock ]; then exit 1; fi
rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/*
echo 'deb [trusted=yes] http://git:8000/debian ./' >/etc/apt/sources.list
echo 'APT::Install-Recommends "false"; Acquire::http::Proxy "DIRECT";' >/etc/apt/apt.conf.d/zz-image`)
}

func (s usedServer) configureNginx(stream, ownSite, meshSite string) {
	s.server.shell(`printf %s "$1" >>/etc/nginx/nginx.conf
printf %s "$2" >/srv/listen.conf
printf %s "$3" >/etc/nginx/conf.d/mesh.conf
workers=$(pgrep -P "$(cat /run/nginx.pid)")
nginx -t
nginx -s reload
for worker in $workers; do timeout 60 tail --pid="$worker" -f /dev/null; done`, stream, ownSite, meshSite)
}

// lockApt starts an apt that holds the lock on the lists for over a minute.
func (s usedServer) lockApt() {
	s.server.shell(`setsid apt-get update -o APT::Update::Pre-Invoke::="touch /run/locked; sleep 70" >/dev/null 2>&1 &
until [ -e /run/locked ]; do sleep 0.1; done`)
}

// watchOwnServices queries the owner's site and database, until stop returns their distinct responses.
func (s usedServer) watchOwnServices() (stop func() string) {
	s.server.shell(`touch /run/watching
(set +e; flock 9; while [ -e /run/watching ]; do
  curl -fsS --cacert /srv/own.pem --resolve "own.test:443:$1" https://own.test "http://$1"
  psql postgres://postgres:own@127.0.0.1:5432 -Atc 'TABLE own'
  sleep 2
done) 9>/run/watcher >/srv/responses 2>&1 &`, s.server.Address)
	return func() string { return s.server.shell("rm /run/watching; flock /run/watcher sort -u /srv/responses") }
}
