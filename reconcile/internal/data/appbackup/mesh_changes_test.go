package appbackup

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// follow lets time pass while backups follow changes and new data, and compares the number of each module's backups.
func (m *mesh) follow(d time.Duration, want string) {
	m.t.Helper()
	for end := m.Now().Add(d); m.Now().Before(end); {
		m.skip(5 * time.Second)
		m.runDue(workChanges, workNewData)
	}
	if got := m.finishAll(); got != want {
		m.t.Fatalf("backups at %s = %s, want %s; the hosts did %q", m.Now().Format(time.DateTime), got, want, m.log)
	}
}

func newBackedUpMesh(t *testing.T) *mesh {
	m := newMesh(t)
	m.skip(2 * callDuration)
	do(m, api.BackupStart, api.BackupModuleIn{})
	m.follow(time.Minute, "_mesh=1 shop=1")
	return m
}

func TestMeshIsSavedWithinAMinuteOfAChange(t *testing.T) {
	for name, change := range map[string]func(*mesh){
		"release": func(m *mesh) {
			m.record(application("shop", "2", withVolume))
			m.release(api.ReleaseIn{Module: "shop"})
		},
		"access": func(m *mesh) {
			do(m, api.OperatorAdd, api.OperatorAddIn{Name: "ada", Grants: []api.Grant{{Role: "viewer"}}})
		},
		"config":    func(m *mesh) { m.setColour("blue") },
		"placement": func(m *mesh) { do(m, api.AssignmentAdd, api.AssignIn{Module: "worker", Node: "n4"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newBackedUpMesh(t)
			change(m)
			m.follow(50*time.Second, "_mesh=2 shop=1")
			m.follow(2*time.Minute, "_mesh=2 shop=1")
		})
	}
}

func TestAMinuteOfChangesCausesTwoBackups(t *testing.T) {
	m := newBackedUpMesh(t)
	for i := range 100 {
		if i < 20 {
			m.setColour("shade " + strconv.Itoa(i))
		}
		m.skip(3 * time.Second)
		m.runDue(workChanges)
	}
	runs, err := queryRuns(t.Context(), m.Store, `WHERE module = $1 AND kind = $2 AND requested_by = $3`,
		api.MeshBackups, api.RunBackup, scheduleCaller)
	m.check(err)
	if len(runs) != 2 {
		t.Errorf("backups = %d, want 2", len(runs))
	}
}

func TestMeshBackupFollowsOnlyChanges(t *testing.T) {
	m := newBackedUpMesh(t)
	m.finish(do(m, api.BackupScan, api.BackupModuleIn{Module: "shop"}))
	m.follow(time.Minute, "_mesh=1 shop=1")

	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: nightly.Keep})
	m.follow(time.Minute, "_mesh=1 shop=1") // the operator has turned the schedule off
}

func TestChangeDuringTheMeshBackupGetsAnother(t *testing.T) {
	m := newBackedUpMesh(t)
	do(m, api.BackupStart, api.BackupModuleIn{Module: api.MeshBackups})
	m.tick()
	m.setColour("blue")
	m.follow(2*time.Minute, "_mesh=3 shop=1")
}

func TestMeshBackupDoesNotWaitForAModulesUpload(t *testing.T) {
	m := newMesh(t)
	m.targetSlow = true
	m.skip(m.untilNextBackup())
	if running := do(m, api.BackupStatusShow, api.None{}).Running; len(running) != 2 {
		t.Errorf("running = %+v, want the backups of shop and the mesh", running)
	}
}

func TestMeshKeepsItsLastBackupOfEachHour(t *testing.T) {
	var backups []api.DataBackup
	for _, clock := range []string{"14:40:00", "14:10:00", "13:59:00", "13:01:00", "12:50:00", "11:30:00"} {
		at, err := time.Parse(time.TimeOnly, clock)
		if err != nil {
			t.Fatal(err)
		}
		backups = append(backups, api.DataBackup{ID: clock, Time: at})
	}
	if got, want := lastOfEachHour(backups, 2), []string{"14:40:00", "13:59:00", "12:50:00"}; !slices.Equal(got, want) {
		t.Errorf("kept = %q, want %q", got, want)
	}
}
