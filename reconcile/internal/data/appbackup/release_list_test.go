package appbackup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// wantReleases compares the kind and state of each entry of a module's history, newest first, and returns the entries.
func (m *mesh) wantReleases(module string, want ...string) []api.Release {
	m.t.Helper()
	listed := do(m, api.ReleaseList, api.ReleaseListIn{Module: module}).Releases
	var got []string
	for _, r := range listed {
		got = append(got, fmt.Sprint(r.Kind, " ", r.State))
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("history of %s = %q, want %q", module, got, want)
	}
	return listed
}

func TestRestoreIsOneEntryOfTheHistory(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	run := do(m, api.BackupRestore, restoreOf(""))
	m.untilLogged("n2 restore.swap")
	m.wantReleases("shop", "restore running", "deploy succeeded")
	m.wantEnd(run, api.RunSucceeded)
	if got, want := m.wantReleases("shop", "restore succeeded", "deploy succeeded")[0].Reason, "from backup "+run.Backup; got != want {
		t.Errorf("reason = %q, want %q", got, want)
	}

	m.broken = "n1 restore.swap"
	failed := m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunFailed)
	own := m.wantReleases("shop", "restore failed", "restore succeeded", "deploy succeeded")[0]
	if own.Message == "" || !strings.HasPrefix(failed.Message, own.Message) {
		t.Errorf("message = %q, want the cause in %q", own.Message, failed.Message)
	}
	other := m.wantReleases("worker", "restore failed", "restore succeeded", "deploy succeeded")[0]
	if want := "stopped for the restore of shop"; other.Reason != want || other.Message+other.Run.Message != "" {
		t.Errorf("entry of worker = %+v, want the reason %q and no message about shop", other, want)
	}
	if page := do(m, api.ReleaseList, api.ReleaseListIn{Module: "shop", Offset: 2, Limit: 1}); page.More || page.Releases[0].Version != 1 {
		t.Errorf("third entry = %+v, want v1 and no more", page)
	}
}

func TestUndoneRemovalKeepsItsHistory(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, withSecrets))
	m.setColour("never deployed") // so that the revisions return under other numbers
	m.setColour("red")
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	first := m.shopOn("n1")
	m.record(application("shop", "2", withVolume, withSecrets))
	m.setColour("blue")
	m.release(api.ReleaseIn{Module: "shop"})
	second := m.shopOn("n1")

	removed := m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.wantReleases("shop")
	m.wantEnd(do(m, api.BackupRestore, restoreOf(removed.Removal.RestorePoint)), api.RunSucceeded)
	m.wantShop("after the undo", "n1", second)
	listed := m.wantReleases("shop", "restore succeeded", "scale succeeded", "deploy succeeded", "deploy succeeded")
	if listed[0].Version <= listed[1].Version || !listed[2].ConfigChanged || listed[3].ConfigChanged {
		t.Errorf("history = %+v, want increasing versions, and a changed config only in v2", listed)
	}
	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback})
	m.wantShop("after a rollback", "n1", first)
}
