package appbackup

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// writeOutsideVolumes gives shop's container on a node data that no report has.
func (m *mesh) writeOutsideVolumes(node, path string) (volume string) {
	h := m.hosts[node]
	container := container(h.running.ResourcesOf("shop")).ID
	testenv.SkipScans(h.t, h.Store, h.name, false)
	h.unreported = []written.Path{{Resource: container, Path: path, Files: 1, Storable: true}}
	h.report()
	volume = written.VolumeName(container[len("shop/"):], path)
	h.data["volume shop/"+volume] = []int{}
	return volume
}

func TestBackupIncludesDataThatNoReportHas(t *testing.T) {
	for name, in := range map[string]api.BackupModuleIn{"one module": {Module: "shop"}, "everything": {}} {
		t.Run(name, func(t *testing.T) {
			m := newReplicatedMesh(t)
			volume := m.writeOutsideVolumes("n3", "/uploads")
			run := m.finish(do(m, api.BackupStart, in).Runs[0])
			if run.State != api.RunSucceeded || run.Message != "" {
				t.Fatalf("the run %s with the message %q, want success", run.State, run.Message)
			}
			parts := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Backups[0].Parts
			if !slices.ContainsFunc(parts, func(p api.BackupPart) bool { return p.Name == volume && p.Node == "n3" }) {
				t.Errorf("parts = %v, want %s of n3", parts, volume)
			}
		})
	}
}

func TestScheduledBackupIncludesDataThatNoReportHas(t *testing.T) {
	m := newReplicatedMesh(t)
	volume := m.writeOutsideVolumes("n3", "/uploads")
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=1 shop=1")
	if parts := m.stored["shop"][0].Parts; !slices.ContainsFunc(parts, func(p api.BackupPart) bool { return p.Name == volume }) {
		t.Errorf("parts = %v, want %s", parts, volume)
	}
}

func TestMoveTakesAlongDataThatNoReportHas(t *testing.T) {
	m := newMesh(t)
	volume := "volume shop/" + m.writeOutsideVolumes("n1", "/uploads")
	m.hosts["n1"].data[volume] = []int{7}
	move := api.MoveIn{Module: "shop", To: "n4"}
	m.broken = "n1 volume.scan"
	m.wantEnd(do(m, api.BackupMove, move), api.RunFailed, "n1 was not checked")
	m.wantLog("n1 volume.scan")

	m.wantEnd(do(m, api.BackupMove, move), api.RunSucceeded)
	if got := m.hosts["n4"].data[volume]; !slices.Equal(got, []int{7}) {
		t.Errorf("files on n4 = %v, want [7]", got)
	}
}

func TestBackupIsKeptButFailsIfItsScanFails(t *testing.T) {
	m := newReplicatedMesh(t)
	m.writeOutsideVolumes("n3", "/uploads")
	m.broken = "n3 volume.scan"
	run := m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	if want := "n3 was not checked for new data outside volumes: it is broken"; run.State != api.RunFailed || run.Message != want {
		t.Errorf("the run %s with the message %q, want a failure and %q", run.State, run.Message, want)
	}
	if got := len(m.stored["shop"]); got != 1 {
		t.Errorf("backups = %d, want 1", got)
	}
}

func TestBackupWithoutTheFilesOfCopiesIsIncomplete(t *testing.T) {
	for name, tt := range map[string]struct {
		found written.Path
		want  string
	}{
		"data": {written.Path{Path: "/uploads"}, "mesh volume add shop/"},
		"key":  {written.Path{Path: "/.secret_key", Startup: true}, "mesh scale shop "},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.backUp()
			h := m.hosts["n1"]
			tt.found.Resource = container(h.running.ResourcesOf("shop")).ID + ".2"
			testenv.SkipScans(t, h.Store, h.name, false)
			h.unreported = []written.Path{tt.found}
			h.report()

			m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunFailed, tt.want)
			listed := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"})
			if got := listed.Versions[listed.Backups[0].ID].Gaps; !strings.Contains(got, tt.found.Path) {
				t.Errorf("gaps = %q, want %s", got, tt.found.Path)
			}
			if got := m.commands[command.BackupExpire.Name].Keep.Last; got != math.MaxInt32 {
				t.Errorf("retained backups = %d, want all", got)
			}
			m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}), api.RunFailed, tt.want)
		})
	}
}

func TestOtherStartupFilesLeaveABackupComplete(t *testing.T) {
	m := newMesh(t)
	m.writeOutsideVolumes("n1", "/uploads")
	h := m.hosts["n1"]
	h.unreported = append(h.unreported, written.Path{Resource: h.unreported[0].Resource, Path: "/instance.ini", Startup: true})
	m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunSucceeded)
}
