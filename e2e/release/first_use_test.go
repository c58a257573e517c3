//go:build packages

package release

import (
	"context"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab/labtest"
)

var firstUseLab labtest.Shared

func firstUseMachine(t *testing.T, name string) machine {
	t.Helper()
	firstUseLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &firstUseLab, "first-use", 3) })
	m, err := firstUseLab.Lab.Machine(name)
	must(t, err)
	return machine{m, t}
}

func TestFirstProvidersCompileNothing(t *testing.T) {
	t.Parallel()
	m := firstUseMachine(t, "m1")
	m.shell("umount /usr/src/mesh; rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
	m.runDocumented(installPage, downloadCommand)
	installation := m.runDocumented(installPage, installCommand)
	m.useEachProvider()
	m.checkNothingWasCompiled(installation)
}

// useEachProvider launches an application with Redis, builds the other providers, and checks that no build has used Go.
func (m machine) useEachProvider() {
	m.t.Helper()
	app := recordsApp{name: "queue", source: snapshot, store: "redis", port: 8081}
	app.launch(m, m, "n1")
	app.request(m, "first")
	m.shell("mesh build mesh-mysql postgres-cluster postgres-cluster-proxy")
	for _, module := range []string{"mesh-redis", "mesh-mysql", "postgres-cluster", "postgres-cluster-proxy"} {
		log := m.shell(`mesh builds logs "$1"`, module)
		m.t.Log(log)
		if !strings.Contains(log, "not compiled") || strings.Contains(log, "golang") {
			m.t.Errorf("the build of %s has used Go, want the packaged program", module)
		}
	}
	if behind := m.shell("mesh behind || true"); strings.Contains(behind, "mesh-redis") {
		m.t.Errorf("mesh behind printed:\n%s\nwant mesh-redis to be current", behind)
	}
}

func TestSetUpFromDirectoryWithoutGoOrRestic(t *testing.T) {
	t.Parallel()
	p := publicServers{server: firstUseMachine(t, "m2"), workstation: firstUseMachine(t, "m3"), internet: firstUseMachine(t, "git")}
	p.prepare(t, p.server)
	p.server.shell("mkdir /srv/backups; mv /usr/bin/restic /srv/debian-restic")
	p.workstation.shell(`echo "$1 server.test" >>/etc/hosts; sed -i 's/^/server.test,/' /root/.ssh/known_hosts
echo "nameserver $2" >/etc/resolv.conf`, p.server.Address, p.internet.Address)
	const setup = "mesh setup root@server.test --release /srv/dist --yes "

	before := p.workstation.sentBytes()
	if out := p.user(setup+"--domain bücher.test --backup /srv/backups", "its context xn--bcher-kva.test"); strings.Contains(out, "uploading mesh-genesis-complete") {
		t.Error("setup has uploaded Go")
	}
	t.Logf("the workstation has sent %d bytes", p.workstation.sentBytes()-before)
	p.user("grep -v token /root/.config/mesh/contexts/*", "server.test:443", p.server.Address+":443")
	p.server.useEachProvider()
	p.checkBackupToDebiansRepository()

	p.workstation.shell(asUser+`printf 'module shop\ngo 1.24\n' >go.mod
echo 'package main; import "time"; func main() { time.Sleep(time.Hour) }' >main.go; echo "$1" >module.json`,
		`{"name": "shop", "artifacts": {"app": {"kind": "bundle", "path": ".", "language": "go"}},
"resources": [{"id": "app", "type": "container", "artifact": "app"}]}`)
	p.user("mesh launch --yes; mesh builds logs shop", p.importPublicGo())

	p.user(setup+"--upgrade", "already has this release", "upgraded to commit")
	p.user(setup+"--upgrade --complete", "uploading mesh-genesis-complete", "upgraded to commit")
	p.user("mesh build shop --no-cache; mesh builds logs shop", "local.mesh/golang")
}

// checkBackupToDebiansRepository has the packaged restic use a repository that the distribution's has created, and that one read it again.
func (p publicServers) checkBackupToDebiansRepository() {
	password := p.workstation.shell(asUser + "mesh backup password notes --key-file /root/.config/mesh/*.recovery.key")
	const debian = `RESTIC_PASSWORD="$1" /srv/debian-restic --no-cache --repo /srv/backups/modules/notes `
	p.server.shell(debian+"init", password)
	app := recordsApp{name: "notes", source: snapshot, store: "volume", port: 8082}
	app.launch(p.server, p.internet, "n1")
	app.request(p.server, "saved")
	p.user("mesh backup run notes")
	p.server.shell(debian+"find records | grep /records", password)
}

// importPublicGo makes the release's Go stand in for the public image, which the lab cannot reach, and returns that image's name.
func (p publicServers) importPublicGo() string {
	t := p.workstation.t
	const unpack = `tar -xzf "$0"/mesh_*_linux_$1.tar.gz -C "$2" --strip-components 2 --exclude '*.link' --wildcards 'mesh/carried/golang-*'`
	must(t, run(exec.CommandContext(t.Context(), "sh", "-ec", unpack, p.internet.Path("/srv/www/release"), runtime.GOARCH, p.workstation.Path("/srv"))))
	image := "docker.io/library/golang:" + strings.TrimPrefix(runtime.Version(), "go")
	p.user("mesh registry import /srv/golang-* " + image)
	return image
}

// sentBytes reads the counter of the machine's network interface.
func (m machine) sentBytes() int {
	m.t.Helper()
	sent, err := strconv.Atoi(m.shell(`awk '$1 == "eth0:" { print $10 }' /proc/net/dev`))
	must(m.t, err)
	return sent
}
