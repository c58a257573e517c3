//go:build packages

package release

import (
	"os/exec"
	"strings"
	"testing"
)

// TestInstallOnRentedMachines uses two machines with a default-deny firewall and Debian's Go. The first is behind 1:1 NAT.
func TestInstallOnRentedMachines(t *testing.T) {
	t.Parallel()
	first, second := labMachine(t, "m3"), labMachine(t, "m4")
	must(t, first.PutBehindNAT(t.Context()))
	for _, m := range []machine{first, second} {
		must(t, m.EnableUFW(t.Context()))
		m.shell("umount /usr/src/mesh; rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
	}
	first.installDebianGo()
	first.shareGoCache()

	labMachine(t, "git").shell(`cd /srv/www; cp -rl release damaged; cd damaged; for file in mesh_*.deb; do
cp "$file" copy; printf damaged | dd of=copy bs=1 seek=1000000 conv=notrunc status=none; mv copy "$file"; done`)
	first.mustFail("curl -fsS http://git:8000/damaged/install.sh | sh -s -- http://git:8000/damaged", ".deb is damaged")
	first.mustFail("dpkg --status mesh", "not installed")

	first.runDocumented(installPage, downloadCommand)
	first.mustFail("mesh-genesis preflight --dir /srv/mesh --carried /nonexistent --address "+first.LocalAddress(), "too old to compile Mesh")
	out := first.shell(`mesh-genesis install --dir /srv/mesh --address "$1" --public-address "$2"`, first.LocalAddress(), first.Address)
	t.Log(out)
	first.checkNothingWasCompiled(out)
	if behind := first.shell("mesh behind 2>&1"); !strings.Contains(behind, "nothing is behind") {
		t.Errorf("mesh behind printed:\n%s\nwant nothing behind", behind)
	}

	_, rule, found := strings.Cut(out, "otherwise run: ufw ")
	if !found {
		t.Fatal("the installer printed no firewall rule for other nodes")
	}
	rule, _, _ = strings.Cut(rule, "\n")
	first.shell("ufw " + rule)
	second.runDocumented(installPage, downloadCommand+" | sh -s -- --host")
	t.Log(second.shell(first.shell("mesh node invite n2 2>/dev/null")))

	first.shell("ufw allow 8080/tcp")
	second.shell("ufw allow 8080/tcp")
	first.addRepository("examples/web")
	t.Log(first.shell("mesh deploy web --replicas 2 --yes"))
	for i, want := range []string{"visit 1 on n1", "visit 2 on n2"} {
		m := []machine{first, second}[i]
		if got := labMachine(t, "git").shell(`curl -fsS --max-time 60 "http://$1:8080/"`, m.Address); !strings.Contains(got, want) {
			t.Errorf("the page on %s = %q, want %q", m.Name, got, want)
		}
	}

	out = first.shell("mesh build controller catalogue builder --verify --timeout 20m")
	t.Log(out)
	if got := strings.Count(out, "matches the stored digest"); got != 4 {
		t.Errorf("%d programs match the stored digests, want the control plane's 4", got)
	}
}

// installDebianGo puts the distribution's Go first on the machine's PATH. The real machine downloads it.
func (m machine) installDebianGo() {
	m.t.Helper()
	const download = `mkdir -p "$0/partial"
apt-get install -qq --download-only --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root -o Dir::Cache::archives="$0" golang-go`
	must(m.t, run(exec.CommandContext(m.t.Context(), "sh", "-ec", download, m.Path("/srv/golang"))))
	m.t.Log(m.shell(`find /srv/golang -name '*.deb' -exec dpkg --install {} + >/dev/null; test "$(command -v go)" = /usr/bin/go; go version`))
}
