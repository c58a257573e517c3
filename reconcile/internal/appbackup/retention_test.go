package appbackup

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestHostLearnsThatAPointPrecedesAReleaseJob(t *testing.T) {
	m := newReplicatedMesh(t)
	m.record(application("shop", "2", withJobs))
	m.release(api.ReleaseIn{Module: "shop"})
	if save := m.commands[command.BackupSave.Name]; !save.Routine || !save.BeforeJob {
		t.Errorf("routine = %t and before a job = %t, want both", save.Routine, save.BeforeJob)
	}
}
