package appbackup

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// deleteData runs a command of a removal, and returns its state. Like a real host or provider, it refuses data that is in use.
func (h *host) deleteData(c pendingCommand) string {
	var in struct{ Module, Name, Owner, Grants string }
	h.check(json.Unmarshal(c.Payload, &in))
	server, name, inUse := h, "volume "+in.Module+"/"+in.Name, h.runs(in.Module)
	switch c.Kind {
	case command.PruneModule.Name:
		return command.StateSucceeded
	case command.DropDatabase.Name:
		provision := survey.PostgresProvision
		for other, provider := range providerOf {
			if in.Grants == "/"+provider+"/grants" {
				provision = other
			}
		}
		if provision == survey.PostgresProvision && in.Grants != "/pg/grants" {
			server = h.hosts[dbcluster.AllMembers]
		}
		name = "database " + ledgerName(in.Owner, provision)
		inUse = slices.ContainsFunc(h.grantsOf(server != h), func(g schema.Grant) bool { return g.Database == in.Owner && g.Provision == provision })
	}
	if inUse || !h.succeeds(c.Kind) {
		return command.StateFailed
	}
	h.deleted, h.changed = append(h.deleted, server.data[name]...), true
	delete(server.data, name)
	return command.StateSucceeded
}

var removeWithData = api.RemoveIn{Module: "shop", DeleteData: true}

// newRemovableMesh returns a mesh in which shop writes to its volumes on n1 and its database on n2.
func newRemovableMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.serving = true
	m.tick()
	return m
}

func (m *mesh) showOperation(id int64) api.Operation {
	return do(m, api.OperationWatch, api.OperationWatchIn{ID: id})
}

func (m *mesh) finishOperation(op api.Operation, want api.OperationState) api.Operation {
	m.t.Helper()
	m.settle()
	if op = m.showOperation(op.ID); op.State != want {
		m.t.Fatalf("%s is %s (%v), want %s", op.Name(), op.State, op.Error, want)
	}
	return op
}

func (m *mesh) wantShopData(want ...string) {
	m.t.Helper()
	var got []string
	for _, node := range nodeNames {
		for name := range m.hosts[node].data {
			got = append(got, name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		m.t.Errorf("data = %q, want %q", got, want)
	}
}

// wantShopRefused tries each way to run shop again, or to make its data the newest backup.
func (m *mesh) wantShopRefused() {
	m.t.Helper()
	const cause = "removal of shop"
	wantError(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n3"}, cause)
	wantError(m, api.PlacementPut, api.PlaceIn{Module: "shop"}, cause)
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"}, cause)
	wantError(m, api.OperationDeploy, api.DeployIn{Module: "shop"}, cause)
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, cause)
	wantError(m, api.OperationRemove, api.RemoveIn{Module: "shop"}, cause)
}

func TestRemovalSurvivesAControllerRestartAtEachStep(t *testing.T) {
	m := newRemovableMesh(t)
	op := do(m, api.OperationRemove, removeWithData)
	m.until("the removal has ended", func() bool {
		if m.restartController(); m.showOperation(op.ID).Done() {
			return true
		}
		m.wantShopRefused()
		if joined := do(m, api.OperationRemove, removeWithData); joined.ID != op.ID {
			t.Fatalf("a repeated request got operation %d, want %d", joined.ID, op.ID)
		}
		return false
	})
	m.finishOperation(op, api.OperationSucceeded)
	m.wantShopData()
	if got, want := strings.Join(m.log, ", "), "n1 stop shop, n2 backup.save, n1 backup.save, n1 volume.remove, n1 volume.remove, n2 database.drop"; got != want {
		t.Errorf("the hosts did %q, want %q", got, want)
	}
}

func TestLongUnfinishedRemovalKeepsTheModuleFromRunning(t *testing.T) {
	for name, interrupt := range map[string]func(*mesh, api.Operation){
		"cancelled": func(m *mesh, op api.Operation) {
			m.untilLogged("n1 volume.remove")
			do(m, api.OperationCancel, api.OperationCancelIn{ID: op.ID})
		},
		"the provider fails": func(m *mesh, op api.Operation) {
			m.until("the removal has failed", func() bool {
				m.broken = "n2 database.drop"
				return m.showOperation(op.ID).Done()
			})
			m.broken = ""
		},
		"the mesh is restored to its start": func(m *mesh, _ api.Operation) {
			restore := m.backUpMesh()
			m.untilLogged("n1 volume.remove")
			restore()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newRemovableMesh(t)
			op := do(m, api.OperationRemove, removeWithData)
			interrupt(m, op)
			m.settle()
			if failure := m.showOperation(op.ID).Error; failure == nil || !strings.Contains(failure.Remedy, "mesh rm shop --delete-data") {
				t.Fatalf("error = %+v, want the command that finishes the removal", failure)
			}
			m.pushBehind()
			m.skip(time.Hour)
			m.wantShopRefused()
			if m.hosts["n1"].runs("shop") {
				t.Fatal("shop runs on partly deleted data")
			}
			m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
			m.wantShopData()
		})
	}
}

func TestAdoptAcceptsWhatARemovalHasLeft(t *testing.T) {
	m := newRemovableMesh(t)
	op := do(m, api.OperationRemove, removeWithData)
	m.untilLogged("n1 volume.remove") // of the cache
	wantError(m, api.BackupAdopt, api.AdoptIn{Module: "shop"}, "during the removal")
	do(m, api.OperationCancel, api.OperationCancelIn{ID: op.ID})
	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.wantNoLostWrites()
}

func TestLongRemovalDeletesNothingWhileANodeIsUnreachable(t *testing.T) {
	for name, end := range map[string]func(*mesh, api.Operation){
		"cancelled": func(m *mesh, op api.Operation) {
			do(m, api.OperationCancel, api.OperationCancelIn{ID: op.ID})
			m.setFault("n1", "")
			m.settle()
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
			m.wantNoLostWrites()
		},
		"the node returns": func(m *mesh, op api.Operation) {
			m.setFault("n1", "")
			m.finishOperation(op, api.OperationSucceeded)
			m.wantShopData()
		},
		"the node is forgotten": func(m *mesh, op api.Operation) {
			do(m, api.NodeForget, api.NodeRef{Node: "n1"})
			if notes := m.finishOperation(op, api.OperationSucceeded).Notes; len(notes) != 3 {
				m.t.Errorf("notes = %q, want one for the restore point, and one for each volume that stays", notes)
			}
			m.wantShopData("volume shop/cache", "volume shop/files")
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newRemovableMesh(t)
			m.setFault("n1", cutOff)
			op := do(m, api.OperationRemove, removeWithData)
			m.until("the removal waits for n1", func() bool { return strings.Contains(m.showOperation(op.ID).Message, "mesh node forget n1") })
			m.wantShopData("database shop", "volume shop/cache", "volume shop/files")
			end(m, op)
		})
	}
}

func TestRemovalFailsAQueuedRelease(t *testing.T) {
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume))
	queued := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	if r := m.showRelease(queued.ID); r.State != api.ReleaseFailed || !strings.Contains(r.Message, "the removal of shop") {
		t.Errorf("release = %s: %s, want a failure that names the removal", r.State, r.Message)
	}
}

func TestLongRemovalStopsIfAnOlderControllerHasEndedItsHold(t *testing.T) {
	m := newRemovableMesh(t)
	op := do(m, api.OperationRemove, removeWithData)
	m.exec(`DELETE FROM mesh.module_holds`)
	m.finishOperation(op, api.OperationFailed)
	m.wantNoLostWrites()
}

func TestRemovalPlansAVolumeThatIsNotReportedYet(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, func(m *schema.Manifest) { m.Requires, m.Secrets = nil, nil }))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	clear(m.hosts["n1"].data)
	m.hosts["n1"].report()
	shown := do(m, api.ModuleRemove, api.ModuleRemoveIn{Module: "shop", DryRun: true})
	wantError(m, api.OperationRemove, api.RemoveIn{Module: "shop", DeleteData: true, Confirmed: shown.Removed}, "did not list the volume files on n1")
	op := m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop", Confirmed: shown.Removed}), api.OperationSucceeded)
	if want := []string{"the volume files on n1", "its builds and releases"}; !slices.Equal(op.Removal.Kept, want) {
		t.Errorf("kept = %q, want %q", op.Removal.Kept, want)
	}
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
}

func TestRemovalPreviewRefusesToRemove(t *testing.T) {
	m := newRemovableMesh(t)
	wantError(m, api.ModuleRemove, api.ModuleRemoveIn{Module: "shop", DeleteData: true}, "dryRun must be true")
	if active := do(m, api.OperationList, api.OperationListIn{Module: "shop", Active: true}).Operations; len(active) != 0 {
		t.Errorf("operations = %+v, want none", active)
	}
}

func TestLongUncordonDoesNotBringBackARemovedModule(t *testing.T) {
	m := newRemovableMesh(t)
	m.finishOperation(do(m, api.OperationDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"shop"}}), api.OperationSucceeded)
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	if back := do(m, api.NodeUncordon, api.NodeRef{Node: "n1"}).Back; len(back) != 0 {
		t.Errorf("restored modules = %q, want none", back)
	}
}
