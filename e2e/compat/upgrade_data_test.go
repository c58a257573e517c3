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
	t.Cleanup(func() { in.logStatusIfFailed("shop") })

	t.Log("deploy and back up with the release")
	s := in.deployShop()
	s.writeData(1)
	backedUp := s.state()
	backup := s.backUpModuleAndMesh("shop")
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

// moduleBackup identifies a backup of a module at a directory target, which also has one backup of the mesh.
type moduleBackup struct{ id, target, keyFile string }

func (in *installation) backUpModuleAndMesh(module string) moduleBackup {
	backup := moduleBackup{target: in.t.TempDir(), keyFile: filepath.Join(in.t.TempDir(), "recovery.key")}
	must(in.t, os.WriteFile(backup.keyFile, []byte(in.runMesh("backup", "key")+"\n"), 0o600))
	in.runMesh("backup", "target", backup.target, "--key-file", backup.keyFile)
	in.runMesh("backup", "schedule", "off") // a scheduled backup of the mesh could become the newest
	in.t.Log(in.runMesh("backup", "run"))

	var listed api.DataBackups
	must(in.t, json.Unmarshal([]byte(in.runMesh("backup", "ls", module, "-o", "json")), &listed))
	if len(listed.Backups) != 1 {
		in.t.Fatalf("backups of %s = %+v, want one", module, listed.Backups)
	}
	backup.id = listed.Backups[0].ID
	return backup
}

// recoverFrom uninstalls the mesh, and restores it and the shop with only the target, the recovery key and the
// shop's repository.
func (s shop) recoverFrom(backup moduleBackup) {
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

// logStatusIfFailed logs the state of the mesh and of a module before the test uninstalls it.
func (in *installation) logStatusIfFailed(module string) {
	if in.t.Failed() {
		in.t.Log(in.runShell(`for command in status doctor "why ` + module + `" "node show ` + node + `" "backup status"; do
  mesh --timeout 30s $command 2>&1 || true
done`))
	}
}
