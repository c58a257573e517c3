//go:build packages

package release

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

const throughSSH = "connecting through ssh"

// TestSetUpPublicServer follows one user from three blank servers to a mesh. Each step builds on the earlier ones.
func TestSetUpPublicServer(t *testing.T) {
	p := setupMachines(t)
	p.prepare(t, p.server, p.node, p.thirdNode)
	step := func(name string, test func(publicServers, *testing.T)) bool {
		return t.Run(name, func(t *testing.T) { test(setupMachines(t), t) })
	}
	if !step("resumes after interruptions", publicServers.testInterruptedSetup) {
		return
	}
	step("the tutorial gets a trusted certificate", publicServers.testTutorial)
	step("repeating changes nothing", publicServers.testRepeatedSetup)
	step("refuses a changed host key", publicServers.testChangedHostKey)
	step("rolls back a broken ingress", publicServers.testBrokenIngress)
	step("adds a node with sudo", publicServers.testJoin)
	step("the GitOps tutorial updates three nodes", publicServers.testGitOpsTutorial)
	step("recovers from a lost token", publicServers.testLostToken)
	step("upgrades", publicServers.testUpgrade)
	step("internal ports answer only nodes", func(p publicServers, t *testing.T) { checkClosedPorts(t, p.server, p.node, p.workstation) })
}

func (p publicServers) testInterruptedSetup(*testing.T) {
	for _, stop := range [][2]string{{"TERM", "uploading mesh-genesis_"}, {"KILL", "Unpacking mesh-genesis"}, {"KILL", " carry "}} {
		p.user(`: >/srv/log; `+p.setupCommand()+` --agree-tos >>/srv/log 2>&1 &
while ! grep -q '`+stop[1]+`' /srv/log && kill -0 $!; do sleep 0.1; done
cat /srv/log; kill -`+stop[0]+` $!; if wait $!; then exit 1; fi`, stop[1])
	}
	p.server.shell("mkdir -p /srv/backups; ufw delete allow 80,443/tcp")
	p.user(inTerminal(p.setupCommand(), "y", "y", "/srv/backups"), "no rule for 80,443/tcp",
		"*.example.test points at an ingress", "terms of service? [y/N]", "the recovery key is in", "its context example.test")
}

func (p publicServers) testTutorial(t *testing.T) {
	var out string
	for _, block := range p.tutorial("tutorial.md")[1:] { // the first is setupCommand, which has run
		out += p.user(block)
	}
	if !strings.Contains(out, "teapot") || !strings.HasSuffix(out, "hello again") {
		t.Error("the output lacks the restored row or the pipeline's page")
	}
	out += p.user("echo streamed | mesh --context example.test exec -i shop -- cat", "streamed")
	out += p.user("grep -v token ../bo.json", ":443")
	if strings.Contains(out, throughSSH) || strings.Contains(out, "root@"+p.server.Address) {
		t.Error("a command or a teammate's context used SSH, want only port 443")
	}
	p.workstation.mustFail(asUser+"mesh dashboard --print", "mesh route expose dashboard")
}

func (p publicServers) checkShopResponds() { p.user("curl -fsS https://shop.example.test", "hello") }

func (p publicServers) testRepeatedSetup(t *testing.T) {
	const state = "cat /root/.config/mesh/contexts/* /root/.config/mesh/*.key | cksum"
	containers, stored := p.server.containerIDs("shop", "postgres", "controller"), p.user(state)
	out := p.user(p.setupCommand()+" --agree-tos --backup /srv/backups -o json", `"reachable": true`, `"backups": "/srv/backups"`)
	if strings.Contains(out, "uploading") || strings.Contains(out, "starting the ingress") || strings.Contains(out, "no rule for") || p.user(state) != stored {
		t.Error("the second run repeated a step or changed the context, want neither")
	}
	if now := p.server.containerIDs("shop", "postgres", "controller"); !maps.Equal(now, containers) {
		t.Errorf("containers = %v, want %v", now, containers)
	}
	p.workstation.mustFail(asUser+"mesh setup root@"+p.node.Address+" --domain example.test", "belongs to another mesh")
}

// testChangedHostKey relies on sshd reading its keys for each connection.
func (p publicServers) testChangedHostKey(*testing.T) {
	p.server.shell("mkdir /srv/keys; mv /etc/ssh/ssh_host_* /srv/keys; ssh-keygen -A")
	defer p.server.shell("mv /srv/keys/* /etc/ssh; rmdir /srv/keys")
	for _, config := range []string{"StrictHostKeyChecking no", ""} {
		p.workstation.shell(`echo "$1" >/root/.ssh/config`, config)
		p.workstation.mustFail(asUser+p.setupCommand()+" --agree-tos", "Host key verification failed")
	}
}

func (p publicServers) testBrokenIngress(t *testing.T) {
	p.user("mesh assign ingress --node n1 --set https-port=8443; mesh deploy ingress --yes")
	p.user("while curl -fs https://shop.example.test; do sleep 0.2; done; mesh rollback ingress --yes", throughSSH)
	p.checkShopResponds()
	if strings.Contains(p.user("mesh node ls"), throughSSH) {
		t.Error("the CLI still uses SSH, want port 443")
	}
}

func (p publicServers) testJoin(*testing.T) {
	join := "mesh setup ada@" + p.node.Address + " --release " + releaseURL + " --join "
	p.workstation.mustFail(asUser+join+"n2", "needs a password")
	p.workstation.mustFail(asUser+inTerminal(join+"n1", sudoPassword)+"\n", "already has a node n1")
	p.user(inTerminal(join+"n2", sudoPassword, "y"), "is the node n2")
	p.node.shell("echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada")
	p.user(join+"n2", "is the node n2")
	p.user("mesh deploy shop --replicas 2 --yes; mesh exec shop --node n2 -- cat /www/index.html", "hello")
}

func (p publicServers) testGitOpsTutorial(t *testing.T) {
	var pages []string
	for _, block := range p.tutorial("gitops.md") {
		out := p.user("mkdir -p /srv/news; cd /srv/news\n" + block)
		if strings.HasPrefix(block, "curl") {
			pages = append(pages, out)
			for _, node := range []string{"n1", "n2", "n3"} {
				p.user("mesh exec news --node "+node+" -- cat /www/index.html", out)
			}
		}
	}
	if want := []string{"first edition", "first edition", "second edition", "first edition"}; !slices.Equal(pages, want) {
		t.Errorf("pages = %q, want %q", pages, want)
	}
}

func (p publicServers) testLostToken(*testing.T) {
	p.user("mesh operator token operator --out - >/dev/null")
	p.user(`mesh operator token "$(mesh operator ls | grep -o '^root@[^ ]*')" --out - | grep ssh`, "your own token", "root@")
	p.user("mesh setup root@"+p.server.Address+" --yes; mesh node ls", "has a valid token", "its context example.test")
}

func (p publicServers) testUpgrade(*testing.T) {
	p.user("mesh config set shop THEME=dark")
	p.user("mesh setup root@"+p.server.Address+" --upgrade --yes --release /srv/dist", "already has this release", "upgraded to commit")
	p.user("mesh deploy shop --keep-build --yes", "config THEME: added") // it was still pending
	p.checkShopResponds()
}
