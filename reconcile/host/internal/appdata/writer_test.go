package appdata

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestOnlyTheWriterChangesTheTarget(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	n := newNode(t, t.TempDir(), command.BackupPart{BackupPart: api.BackupPart{Kind: api.PartVolume, Name: "files"}})
	n.write("/volumes/files/a", "text")
	n.in.Time = time.Now()
	run := func(kind command.Kind, claim *command.BackupClaim) command.BackupOut {
		t.Helper()
		n.in.Claim = claim
		n.in.Time = n.in.Time.Add(time.Minute)
		payload, err := json.Marshal(n.in)
		n.must(err)
		out, err := n.runner.Handle(t.Context(), command.Order{Kind: kind.Name, Payload: payload})
		n.must(err)
		return out.(command.BackupOut)
	}
	old := &command.BackupClaim{Mesh: "first"}
	recovered := &command.BackupClaim{Mesh: "second", Epoch: 20}
	run(command.BackupPrepare, nil)
	n.in.Parts[0].BackupPart = run(command.BackupSave, recovered).Parts[0]
	run(command.BackupRecord, recovered)

	n.in.Run = "late"
	for _, kind := range []command.Kind{command.BackupSave, command.BackupRecord, command.BackupExpire} {
		if out := run(kind, old); out.ReplacedBy == nil || out.ReplacedBy.Number != 1 || len(out.Parts)+len(out.Backups) > 0 {
			t.Errorf("%s of the old mesh = %+v, want only writer 1", kind.Name, out)
		}
	}
	if out := run(command.BackupScan, old); out.ReplacedBy == nil || len(out.Backups) != 1 {
		t.Errorf("scan of the old mesh = %+v, want writer 1 and its backup", out)
	}

	run(command.BackupRecord, nil) // a controller of release 0.6 sends no claim
	backups := run(command.BackupScan, recovered).Backups
	if len(backups) != 2 || backups[0].ID != "run" || backups[0].Stale || !backups[1].Stale {
		t.Errorf("backups = %+v, want run, and then a stale one", backups)
	}
}
