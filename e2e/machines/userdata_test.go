//go:build machines

package machines

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/guest"
)

const keyedVM = `"own-secrets": {"key": {"given": true, "shared": true}},
	"resources": [{"id": "vm", "type": "vm", "artifact": "os", "emulate": true, "memory": 536870912, "root": "reset",
	"cloud-init": "user-data.yaml", "routes": [{"host": "keyed.example.org", "port": 80}], "health": {"window": 900}}]`

const keyedUserData = `#cloud-config
write_files:
  - {path: /srv/index.html, content: configured}
  - path: /root/block
    permissions: 0600
    content: |
      ${secret.key}
  - {path: /root/plain, content: ${secret.key}}
bootcmd:
  - systemd-run --no-block python3 -m http.server -d /srv 80
`

func TestGuestReceivesSecretsAndConfig(t *testing.T) {
	m := meshWithQEMU(t)
	m.copyIn(guest.Image(t, guest.Base), "/root/vms/own.qcow2")
	m.shell("mesh registry import /root/vms/own.qcow2 local.mesh/own:1; rm /root/vms/own.qcow2")
	m.commitVM("keyed", keyedVM, "#cloud-config\nruncmd:\n  - \"echo unclosed\n")
	m.wantRefusal("cd /root/vms/keyed; mesh module check", "line 3")
	m.commitVM("keyed", keyedVM, keyedUserData)
	t.Cleanup(func() { _, _ = m.try("mesh rm keyed --yes") })
	m.shell(`cd /root/vms/keyed; sed -i s,mesh/guest:,mesh/own:, module.json; git commit -qam 'use the imported disk'
		git push -q http://git/keyed.git HEAD:main; mesh repo refresh; mesh build keyed
		printf 'first: "line" #1\n  it\047s ${second}\nthird\n' >../key; mesh secret give keyed key <../key
		mesh config set keyed 'COLOUR=dark "red" $1' PATH=/guest/only
		mesh deploy keyed --cpu 0.1 --yes --timeout 20m`)

	m.wantOutput("mesh ssh keyed -- 'cat /root/block /root/plain; stat -c %a /root/block'", strings.Repeat(m.shell("cat /root/vms/key")+"\n", 2)+"600")
	m.wantOutput(`mesh ssh keyed -- 'systemd-run -qP -p EnvironmentFile=/etc/mesh/env printenv COLOUR; . /etc/mesh/env; echo "$COLOUR $PATH"'`,
		"dark \"red\" $1\ndark \"red\" $1 /guest/only")

	const bootID = "mesh ssh keyed -- cat /proc/sys/kernel/random/boot_id"
	before, getNewDomain := m.shell(bootID), strings.ReplaceAll(getRoute, "legacy", "added")
	t.Log(m.shell("mesh domain add keyed added.example.org --deploy --yes --timeout 20m"))
	m.waitFor(getNewDomain)
	m.wantOutput(getNewDomain, "configured")
	m.wantOutput(bootID, before)
}

func TestDeployReportsFailedAndUnknownResultOfCloudInit(t *testing.T) {
	const (
		fields = `"resources": [{"id": "vm", "type": "vm", "artifact": "os", "emulate": true, "memory": 536870912, "root": "reset",
			"cloud-init": "user-data.yaml", "health": {"window": 900}}]`
		mimeFile = "Content-Type: multipart/mixed; boundary=b\nMIME-Version: 1.0\n\n--b\nContent-Type: text/cloud-config\n\n%s\n--b--\n"
		deploy   = "mesh deploy parts --cpu 0.1 --yes --timeout 20m 2>&1"
	)
	m := meshWithQEMU(t)
	t.Cleanup(func() { _, _ = m.try("mesh rm parts --yes") })
	m.commitVM("parts", fields, fmt.Sprintf(mimeFile, "runcmd: [ls /no-such-file, echo last]"))
	output, err := m.try(deploy)
	if t.Log(output); err == nil || !strings.Contains(output, "cannot access '/no-such-file'") {
		t.Errorf("deploy: error = %v, want a failure with the first command's output", err)
	}

	m.commitVM("parts", fields, fmt.Sprintf(mimeFile, "vendor_data: {enabled: false}")) // the vendor data starts the agent
	output = m.shell(deploy)
	if t.Log(output); !strings.Contains(output, "warning: cloud-init's result in parts/vm on m1 is unknown") {
		t.Error("the deploy of a guest without an agent printed no warning about cloud-init")
	}
}
