package main

import (
	"crypto/ed25519"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestLongSystemdClosesPortsBeforeTheEngineStarts(t *testing.T) {
	m := newMachine(t)
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	check(t, host.SaveConfig(filepath.Join(m.state, "config.json"),
		host.Config{Mesh: "test", Node: "n1", Address: "192.0.2.1", DeclarationKey: public}))
	d := testDeclaration(0)
	d.Resources = []schema.Resource{{
		ID: "foundation/registry", Type: schema.TypeService, Exec: "/bin/busybox", Args: []string{"httpd", "-f", "-p", "7400"},
		Health: &schema.Health{TCP: "127.0.0.1:7400"},
	}}
	check(t, pki.SignDeclaration(private, &d))
	text, err := json.Marshal(d)
	check(t, err)
	for name, content := range map[string]string{
		"input.json": string(text), firewall.StartClosedFile: "",
		// This engine records the rules that it starts under.
		"docker.service": "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'nft list ruleset >/run/rules'\n[Install]\nWantedBy=multi-user.target\n",
	} {
		check(t, os.WriteFile(filepath.Join(m.state, name), []byte(content), 0o600))
	}
	m.run("cd /var/lib/mesh/host && cp docker.service /etc/systemd/system && " +
		"systemctl enable docker && /opt/mesh-host run --detach && /opt/mesh-host apply --file input.json")
	if warnings := m.run("systemd-analyze verify /etc/systemd/system/mesh-firewall.service"); strings.Contains(warnings, "mesh-firewall") {
		t.Errorf("systemd-analyze printed:\n%s", warnings)
	}

	m.mustExec(exec.Command("docker", "restart", "--time", "30", m.name))
	m.waitForOutput("cat /run/rules", "tcp dport 7400 ip daddr 192.0.2.1 goto admit")

	m.servicePID("foundation/registry")
	m.run("/opt/mesh-host firewall --open")
	m.waitForOutput("echo rules: $(nft list ruleset).", "rules: .")
	m.run("touch /var/lib/mesh/host/" + firewall.StartClosedFile + " && systemctl restart mesh-host")
	m.waitForOutput("nft list ruleset", "tcp dport 7400")
	m.run("/opt/mesh-host stop --services")
	if left := m.run("nft list ruleset; find /etc/systemd -name 'mesh-*'"); left != "" {
		t.Errorf("after mesh-host stop --services, these remain:\n%s", left)
	}
}

func TestLongSystemdStartsTheEngineOfARehearsalOnlyBehindTheBlock(t *testing.T) {
	m := newMachine(t)
	public, _, err := ed25519.GenerateKey(nil)
	check(t, err)
	check(t, host.SaveConfig(filepath.Join(m.state, "config.json"),
		host.Config{Mesh: "test", Node: "n1", Address: "192.0.2.1", DeclarationKey: public}))
	const engine = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'nft list ruleset >/run/rules'\n[Install]\nWantedBy=multi-user.target\n"
	check(t, os.WriteFile(filepath.Join(m.state, "docker.service"), []byte(engine), 0o600))
	m.run("cd /var/lib/mesh/host && touch isolated && cp docker.service /etc/systemd/system && " +
		"systemctl enable docker && /opt/mesh-host run --detach")
	m.waitForOutput("ls /etc/systemd/system/docker.service.requires", "mesh-firewall")
	m.run("/opt/mesh-host firewall --open") // concerns only the internal ports

	m.mustExec(exec.Command("docker", "restart", "--time", "30", m.name))
	m.waitForOutput("cat /run/rules", "goto refuse")
	m.run("nft flush ruleset")
	m.waitForOutput("nft list ruleset", "goto refuse")

	m.run("systemctl stop mesh-host && echo damaged >/var/lib/mesh/host/firewall.json")
	if m.shellCommand("systemctl restart docker").Run() == nil {
		t.Error("the engine has started although mesh-firewall has failed")
	}

	m.run("/opt/mesh-host stop --services && systemctl restart docker")
	if left := m.run("nft list ruleset; find /etc/systemd -name 'mesh-*'"); left != "" {
		t.Errorf("after mesh-host stop --services, these remain:\n%s", left)
	}
}
