package appbackup

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
)

type returnEvent struct {
	Module, Node string
	LaterUse     api.LaterUse
}

func (m *mesh) returnEvents() (events []returnEvent) {
	m.check(m.Store.QueryRow(m.t.Context(), `
SELECT coalesce(jsonb_agg(data || jsonb_build_object('module', split_part(subject, '/', 2)) ORDER BY data->>'node'), '[]')
FROM mesh.outbox WHERE type = 'backup.superseded'`).Scan(&events))
	return events
}

// wantLaterUse compares what the listings say about the superseded database and volume of shop.
func (m *mesh) wantLaterUse(database, volume api.LaterUse) {
	m.t.Helper()
	if got := do(m, api.DatabaseList, api.None{}).Superseded; len(got) != 1 || got[0].LaterUse != database {
		m.t.Errorf("superseded databases = %+v, want one with the later use %q", got, database)
	}
	for _, v := range do(m, api.VolumeList, api.VolumeListIn{Module: "shop"}).Volumes {
		if want := map[string]api.LaterUse{"files n1": volume}[v.Name+" "+v.Node]; v.LaterUse != want || v.Superseded.IsZero() != (want == "") {
			m.t.Errorf("volume = %+v, want the later use %q", v, want)
		}
	}
}

func TestReturningNodeLearnsThatItsDataIsSuperseded(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.setFault("n1", poweredOff)
	m.setFault("n2", cutOff)
	m.tick()
	m.wantEnd(do(m, api.BackupRestore, restore("n4", "")), api.RunSucceeded)
	m.skip(time.Minute)
	m.wantLaterUse(api.LaterUseUnknown, api.LaterUseUnknown)
	_, err := api.VolumeRemove.Do(t.Context(), m, api.VolumeRemoveIn{Module: "shop", Name: "files", Node: "n1"})
	wantRemedy(t, err, "if it is lost, run mesh node forget n1")

	booted, other := m.hosts["n1"], m.hosts["n3"]
	booted.gate.Question, other.gate.Question, other.changed = "first", "second", true
	m.setFault("n1", frozen) // the declaration has not arrived yet
	m.tick()
	m.tick()
	m.setFault("n1", "")
	m.setFault("n2", "")
	m.tick()
	m.tick()
	got := slices.Concat(booted.answers, other.answers)
	want := []datagate.Answer{{Question: "first", Superseded: true}, {Question: "first"}, {Question: "second"}}
	if !slices.Equal(got, want) {
		t.Errorf("answers = %+v, want %+v", got, want)
	}
	m.wantLaterUse(api.LaterUsePossible, api.LaterUseBeforeRestore)
	if got, want := m.returnEvents(), []returnEvent{{"shop", "n1", api.LaterUseBeforeRestore}, {"shop", "n2", api.LaterUsePossible}}; !slices.Equal(got, want) {
		t.Errorf("events = %+v, want %+v", got, want)
	}
	findings, err := checkSupersededVolumes(t.Context(), m.Store, func(string) bool { return false })
	if m.check(err); len(findings) != 1 || !strings.HasSuffix(findings[0].Fix, "mesh volume rm shop/files --node n1") {
		t.Errorf("findings = %+v, want one for the volume that was restored", findings)
	}
}

func wantRemedy(t *testing.T, err error, suffix string) {
	t.Helper()
	if refusal := (*api.Error)(nil); !errors.As(err, &refusal) || !strings.HasSuffix(refusal.Remedy, suffix) {
		t.Errorf("error = %v, want a refusal whose remedy ends with %q", err, suffix)
	}
}

func TestMoveDoesNotReplaceACopyThatIsNewerThanTheRestoredBackup(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.wantEnd(do(m, api.BackupRestore, api.RestoreIn{Module: "shop", To: "n4", Provider: "postgres@n4"}), api.RunSucceeded)
	m.wantLaterUse(api.LaterUseBeforeRestore, api.LaterUseBeforeRestore)
	_, err := api.BackupMove.Do(t.Context(), m, api.MoveIn{Module: "shop", To: "n1"})
	wantRemedy(t, err, "mesh volume rm shop/files --node n1")
	_, err = api.BackupMove.Do(t.Context(), m, api.MoveIn{Module: "shop", Provider: "postgres@n2"})
	wantRemedy(t, err, "mesh database drop shop --superseded")
}

func TestNodeThatReturnsRightAfterARestoreMayHaveWrites(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.setFault("n2", cutOff)
	m.skip(time.Minute)
	do(m, api.BackupRestore, api.RestoreIn{Module: "shop", Provider: "postgres@n4", Only: api.OnlyDatabase})
	m.tick()
	m.setFault("n2", "")
	m.settle()
	m.wantLaterUse(api.LaterUsePossible, "")
}

func TestNoJobRunsWhileTheMeshIsBehindAMove(t *testing.T) {
	m := newMeshBehindAMove(t)
	m.tick()
	_, err := api.JobStart.Do(t.Context(), m, api.JobStartIn{Module: "shop", Job: "import"})
	wantRemedy(t, err, "mesh backup adopt shop --older")
}

func TestVolumeIsNotSupersededAfterAMoveBack(t *testing.T) {
	m := newMesh(t)
	m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4", Provider: "postgres@n4"}), api.RunSucceeded)
	m.wantLaterUse(api.LaterUseNone, api.LaterUseNone)
	m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n1"}), api.RunSucceeded)
	m.tick()
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	for _, v := range do(m, api.VolumeList, api.VolumeListIn{Module: "shop"}).Volumes {
		if v.Superseded.IsZero() == (v.Name == "files" && v.Node == "n4") {
			t.Errorf("volume = %+v, want only files on n4 superseded", v)
		}
	}
	if events := m.returnEvents(); len(events) > 0 {
		t.Errorf("events = %+v, want none for nodes that were reachable", events)
	}
}

func TestDatabaseThatIsLeftWhileInUseMayHaveWrites(t *testing.T) {
	m := newMesh(t)
	do(m, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provider: "postgres@n4", Empty: true})
	m.pushUntilApplied()
	m.wantLaterUse(api.LaterUsePossible, "")
}

func TestRestoredMeshDoesNotConfirmTheOlderCopy(t *testing.T) {
	m := newMeshBehindAMove(t)
	m.tick()
	for _, h := range m.hosts {
		h.gate.Question, h.changed = h.name, true
	}
	m.tick()
	m.tick()
	for name, h := range m.hosts {
		if want := []datagate.Answer{{Question: name, Superseded: name == "n1" || name == "n2"}}; !slices.Equal(h.answers, want) {
			t.Errorf("answers = %+v, want %+v", h.answers, want)
		}
	}
}

func TestRestoreSucceedsAlthoughOneReplicaIsOnTheLostNode(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n2")
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.setFault("n2", poweredOff)
	m.skip(time.Minute)
	run := m.finish(do(m, api.BackupRestore, api.RestoreIn{Module: "shop", Provider: "postgres@n4"}))
	failed := slices.ContainsFunc(run.Steps, func(s api.BackupStep) bool { return s.State == api.StepFailed })
	if failed || run.State != api.RunSucceeded || !strings.Contains(run.Message, "the replica on n2 starts when that node returns") {
		t.Errorf("run = %+v, want a success with a note about n2", run)
	}
}
