package appbackup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const refusedInRehearsal = "this mesh is a rehearsal"

// startRehearsal does the installer's part of a rehearsal of the first node, from the backup that restoreMesh loads. The other hosts
// belong to production from then on.
func (m *mesh) startRehearsal(restoreMesh func(), first string) {
	m.serving = false
	for _, node := range nodeNames {
		if node != first {
			m.setFault(node, poweredOff)
		}
	}
	m.rehearsal = true
	restoreMesh()
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		if err := inventory.KeepOnlyNode(ctx, tx, first); err != nil {
			return err
		}
		return PrepareRecovery(ctx, m.Context(), tx, backupfile.Summary{Node: first, Made: m.Now()}, true)
	})
	m.restartController()
	m.wipe(first)
	m.log = nil
	m.tick() // the installer waits for the host's report
	own := target
	own.Node = first
	m.wantSuccess(do(m, api.BackupTargetSet, own))
	do(m, api.BackupRestore, recoverLost(first))
}

// checkTargetIsOnlyRead fails the test if a rehearsal sends a command with which a real host would change the target.
func (h *host) checkTargetIsOnlyRead(kind string, in command.BackupIn) {
	reading := []string{
		command.BackupScan.Name, command.RestoreStage.Name, command.RestoreSwap.Name, command.RestoreCommit.Name, command.RestoreRevert.Name,
		command.RestoreTrial.Name, command.RestoreVersion.Name, command.BackupEscrow.Name,
	}
	if h.rehearsal && (in.Claim != nil || (in.Point == "" && !slices.Contains(reading, kind))) {
		h.t.Errorf("the rehearsal has sent %s of %s with the claim %+v, want only reads without one", kind, in.Module, in.Claim)
	}
}

func withMinutelyJob(m *schema.Manifest) {
	m.Resources = append(m.Resources, schema.Resource{ID: "bill", Type: schema.TypeJob, Image: m.Module, Schedule: "* * * * *"})
}

func TestRehearsalRecoversOneNodeAndOnlyReadsTheTarget(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, withMinutelyJob))
	m.record(application("placed", "1"))
	m.record(application("remote", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
	m.assignAndDeploy(api.AssignIn{Module: "remote"}, "n3")
	do(m, api.PlacementPut, api.PlaceIn{Module: "placed", Replicas: new(len(nodeNames))})
	m.release(api.ReleaseIn{Module: "placed"})
	m.exec(`UPDATE mesh.nodes SET public_address = '203.0.113.5'`)
	m.serving = true
	m.tick()
	m.serving = false
	for _, module := range []string{"shop", "placed", "remote"} {
		m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: module}).Runs[0])
	}

	m.startRehearsal(m.backUpMesh(), "n2")
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data", "done placed: running, with its data", "done remote: has no replica")
	if got := do(m, api.NodeList, api.None{}).Nodes; len(got) != 1 || got[0].PublicAddress != "" {
		t.Errorf("nodes = %+v, want only n2, without production's public address", got)
	}
	if run := m.finish(do(m, api.BackupRestore, api.RestoreIn{Module: "remote", To: "n2"})); run.State != api.RunSucceeded {
		t.Errorf("the restore of another node's module = %s: %s, want a success", run.State, run.Message)
	}

	m.restartController()
	wantError(m, api.BackupStart, api.BackupModuleIn{}, refusedInRehearsal)
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, refusedInRehearsal)
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: api.MeshBackups}, refusedInRehearsal)
	wantError(m, api.BackupTargetSet, target, refusedInRehearsal)
	wantError(m, api.BackupTargetRemove, api.None{}, refusedInRehearsal)
	wantError(m, api.NodeInvite, api.NodeInviteIn{Node: "n3"}, refusedInRehearsal)
	for range 3 {
		m.skip(9 * time.Hour)
		m.tick()
		m.settle()
	}
	var jobs int
	m.check(m.Store.QueryRow(t.Context(), `SELECT count(*) FROM mesh.job_schedules`).Scan(&jobs))
	if jobs != 0 {
		t.Errorf("scheduled jobs = %d, want 0", jobs)
	}
	if status := do(m, api.BackupStatusShow, api.None{}); !status.Rehearsal || !status.Next.IsZero() {
		t.Errorf("status = %+v, want a rehearsal without a next backup", status)
	}
	m.wantFindings()
}

// rehearseAction takes effect after a history's checks, because the simulation has only one controller.
const rehearseAction = "rehearse a recovery"

func isRehearsal(a history.Action) bool { return a.Name == rehearseAction }

// rehearse ends a history with a rehearsal of its last backup of the mesh, which may have interrupted any operation.
func (h *session) rehearse() {
	h.note("rehearse")
	h.startRehearsal(h.restoreMesh, "n2")
	for range 10 {
		h.tick()
	}
	err := try(h, api.BackupStart, api.BackupModuleIn{})
	if !errors.As(err, new(*api.Error)) {
		h.problems = append(h.problems, "a rehearsal has accepted a backup")
	}
	h.skip(24 * time.Hour) // past the schedule
	for range 5 {
		h.tick()
	}
}

func TestRehearsalGivesNoEmptyDatabaseInPlaceOfAnotherNodes(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	do(m, api.AssignmentAdd, api.AssignIn{Module: "postgres", Node: "n1"})
	m.release(api.ReleaseIn{Module: "postgres"})
	m.serving = true
	m.tick()
	m.serving = false
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])

	m.startRehearsal(m.backUpMesh(), "n1")
	m.wantRecovery(api.RunRunning, "deferred shop: its postgresql data is on postgres@n2")
	const hint = "mesh backup restore shop --provider postgres@NODE"
	steps := do(m, api.BackupRunShow, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run}).Steps
	if !slices.ContainsFunc(steps, func(s api.BackupStep) bool { return strings.Contains(s.Description, hint) }) {
		t.Errorf("steps = %+v, want one with %q", steps, hint)
	}
	m.wantNotLogged("start shop")
	if run := m.finish(do(m, api.BackupRestore, api.RestoreIn{Module: "shop", Provider: "postgres@n1"})); run.State != api.RunSucceeded {
		t.Errorf("the restore to the first node's server = %s: %s, want a success", run.State, run.Message)
	}
	m.wantRecovery(api.RunSucceeded)
}
