package main

import (
	"bytes"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// holdVM records a build of the module legacy, which has a VM and a container.
func (m *mesh) holdVM(disk string, size int64) {
	m.Hold(builtResult("legacy", disk, func(manifest *schema.Manifest) {
		machine := vm.Container("legacy", schema.Resource{ID: "vm", Emulate: true, Disk: size}, schema.DiskImage{Digest: reconciletest.Digest(disk)})
		machine.Image = "registry.mesh/modules/legacy/os-vm@" + reconciletest.Digest(disk)
		manifest.Resources = []schema.Resource{machine, {ID: "web", Type: schema.TypeContainer, Image: machine.Image}}
	}))
}

// wantCertificate signs a key for a target, and checks that only the principal can use it, for five minutes.
func (m *mesh) wantCertificate(t *testing.T, principal string, target ...string) {
	t.Helper()
	key := filepath.Join(t.TempDir(), "key")
	m.run(append([]string{"ssh", "--sign", key}, target...)...).wantExit(exitDone)
	text, _ := os.ReadFile(key + "-cert.pub")
	parsed, _, _, _, err := ssh.ParseAuthorizedKey(text)
	if err != nil {
		t.Fatal(err)
	}
	certificate := parsed.(*ssh.Certificate)
	authority, _ := ssh.NewPublicKey(m.Config.DeclarationKey.Public().(ed25519.PublicKey))
	if !slices.Equal(certificate.ValidPrincipals, []string{principal}) || !bytes.Equal(certificate.SignatureKey.Marshal(), authority.Marshal()) {
		t.Errorf("certificate = %+v, want one from the mesh's key for %s", certificate, principal)
	}
	later := &ssh.CertChecker{Clock: func() time.Time { return time.Now().Add(6 * time.Minute) }}
	if now, later := new(ssh.CertChecker).CheckCert(principal, certificate), later.CheckCert(principal, certificate); now != nil || later == nil {
		t.Errorf("check now = %v, and in 6 minutes = %v; want only the second to fail", now, later)
	}
}

func TestSSHCertificatesAndPermissions(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	node := m.Join("n1")
	node.Listen(func(d schema.Declaration) {
		node.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
		})
	})
	m.holdVM("1", 2<<30)
	m.run("assign", "legacy", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone)

	m.wantCertificate(t, "vm:legacy/vm@n1", "debian@legacy")
	m.run("ssh", "legacy/web", "--stdio").wantExit(exitFailed).wantStderr("legacy/web is a container, not a VM")
	m.run("ssh", "legacy", "uptime").wantExit(exitUsage).wantStderr("put -- before the command")
	m.run("ssh", "--node", "n1").wantExit(exitFailed).wantStderr("SSH access to n1 is off")
	m.run("node", "ssh-access", "n1", "on").wantExit(exitDone)
	m.wantCertificate(t, "node:n1", "--node", "n1")
	if plan := m.run("plan", "n1"); !strings.Contains(plan.stdout, "1 change") || strings.Contains(plan.stdout, "ignores") {
		t.Errorf("plan = %q, want the change without a warning", plan.stdout)
	}
	m.run("ssh", "", "--node", "n1").wantExit(exitUsage).wantStderr("is empty")
	m.run("ssh", "--sandbox", "", "--node", "n1").wantExit(exitUsage).wantStderr("is empty")
	m.run("role", "put", "machinists", "mesh:nodes:*").wantExit(exitDone)
	m.addOperator("max", "--role", "machinists").run("node", "ssh-access", "n1", "on").wantExit(exitFailed).wantStderr("mesh:ssh:configure")

	m.run("role", "put", "guests", "mesh:resources:ssh").wantExit(exitDone)
	sam := m.addOperator("sam", "--role", "guests", "--on", "module/legacy")
	sam.run("ssh", "legacy", "--sign", filepath.Join(t.TempDir(), "key")).wantExit(exitDone)
	sam.run("ssh", "--node", "n1").wantExit(exitFailed).wantStderr("lacks permission mesh:nodes:ssh")
	sam.run("ssh", "--node", "n1", "--stdio").wantExit(exitFailed).wantStderr("lacks permission mesh:nodes:ssh")
	otto := m.addOperator("otto", "--role", "guests", "--on", "module/other")
	for _, command := range []string{"ssh legacy", "ssh legacy --stdio", "console legacy"} {
		otto.run(strings.Fields(command)...).wantExit(exitFailed).wantStderr("lacks permission mesh:resources:ssh on module/legacy")
	}

	m.holdVM("2", 1<<30)
	m.run("plan", "n1").wantStdout("does not replace its persistent disk", "cannot shrink")
}
