//go:build compat

package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestUpgradeAndRestoreKeepApplicationDataVersion2(t *testing.T) {
	in := installRelease(t, testenv.Version2, "shop")
	released := in.tools
	t.Cleanup(in.logStatusIfFailed)

	t.Log("deploy and back up with the release")
	s := in.deployShop()
	s.writeData(1)
	backedUp := s.state()
	backup := s.backUpShopAndMesh()
	containers := in.containerIDsAndStartTimes("shop", "postgres")
	oldHost, oldController := in.versions()

	t.Log("upgrade")
	in.tools = buildCurrentCheckout(t)
	current := in.tools
	in.runDocumentedUpgrade()
	in.awaitVersions(func(host, controller string) bool { return host != oldHost && controller != oldController })
	assertEqual(t, "containers after the upgrade", in.containerIDsAndStartTimes("shop", "postgres"), containers)
	s.assertState("after the upgrade", backedUp)

	t.Log("use the release's CLI")
	in.tools = released
	for _, command := range []string{"status shop", "why shop", "secret ls", "database ls", "route ls", "cert ls", "backup status", "export"} {
		if out := in.runShell("mesh " + command); !strings.Contains(out, "shop") {
			t.Errorf("mesh %s does not mention shop:\n%s", command, out)
		}
	}
	s.deployNewVersion("two")
	s.assertState("after a deploy with the release's CLI", backedUp)

	t.Log("redeploy the application, and the modules that the upgrade leaves to the operator")
	in.tools = current
	in.runMesh("deploy", "postgres")
	in.runMesh("deploy", "ingress")
	s.deployNewVersion("three")
	s.assertState("after a deploy", backedUp)

	t.Log("change the data, add a backup to the release's repository, and restore the release's backup")
	s.writeData(2)
	if changed := s.state(); changed.volume == backedUp.volume || changed.database == backedUp.database {
		t.Fatalf("state after writing = %+v, want other checksums than those of the backup", changed)
	}
	in.runMesh("backup", "run", "shop")
	in.runMesh("backup", "restore", "shop", backup.id)
	s.assertState("after the restore", backedUp)

	t.Log("lose the machine, and recover from the release's backups")
	s.recoverFrom(backup)
	s.assertState("after the recovery", backedUp)
}

// shopBackup identifies a backup of the shop at a directory target, which also has one backup of the mesh.
type shopBackup struct{ id, target, keyFile string }

func (s shop) backUpShopAndMesh() shopBackup {
	backup := shopBackup{target: s.t.TempDir(), keyFile: filepath.Join(s.t.TempDir(), "recovery.key")}
	must(s.t, os.WriteFile(backup.keyFile, []byte(s.runMesh("backup", "key")+"\n"), 0o600))
	s.runMesh("backup", "target", backup.target, "--key-file", backup.keyFile)
	s.runMesh("backup", "schedule", "off") // a scheduled backup of the mesh could become the newest
	s.t.Log(s.runMesh("backup", "run"))

	var listed api.DataBackups
	must(s.t, json.Unmarshal([]byte(s.runMesh("backup", "ls", "shop", "-o", "json")), &listed))
	if len(listed.Backups) != 1 {
		s.t.Fatalf("backups of shop = %+v, want one", listed.Backups)
	}
	backup.id = listed.Backups[0].ID
	return backup
}

// recoverFrom uninstalls the mesh, and restores it and the shop with only the target, the recovery key and the
// shop's repository.
func (s shop) recoverFrom(backup shopBackup) {
	s.runGenesis("uninstall", "--yes")
	assertEqual(s.t, "volumes after the uninstall", s.runShell("docker volume ls --quiet --filter name=mesh."+node+".shop"), "")
	file := filepath.Join(s.t.TempDir(), "mesh.backup")
	s.runMesh("backup", "fetch", backup.target, "--key-file", backup.keyFile, "-o", file)
	s.runGenesis("restore", "--engine", s.engine, "--file", file, "--key-file", backup.keyFile)
	s.shareGoCache()
	s.serveAppsRepository()
	s.runMesh("repo", "refresh")
	s.deploy("shop", "postgres", "ingress")
	s.runMesh("backup", "restore", "shop", backup.id)
}

// logStatusIfFailed logs the state of the mesh before the test uninstalls it.
func (in *installation) logStatusIfFailed() {
	if in.t.Failed() {
		in.t.Log(in.runShell(`for command in status doctor "why shop" "node show ` + node + `" "backup status"; do
  mesh --timeout 30s $command 2>&1 || true
done`))
	}
}
