package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestRemoveKeepsDataUntilItsNameIsTyped(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.change("config set shop VERSION=kept --plain", "")
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=kept")
	m.run("rm", "db", "-y").wantStderr("is used by shop")
	m.run("rm", "shop", "--delete-data", "--confirm", "shop").wantExit(exitFailed).wantStderr("the provider cannot delete the database")
	m.allowDrops()
	m.run("rm", "shop", "--delete-data", "--confirm", "shop").wantExit(exitFailed).wantStderr("the provider cannot back up the database", "--no-backup")
	m.run("rm", "shop", "--no-backup", "-y").wantStderr("--no-backup requires --delete-data")
	m.run("rm", "shop", "--delete-data", "--no-backup", "-y").wantExit(exitUsage).wantStderr("--confirm shop")
	m.change("rm shop --dry-run", "n2=kept").wantStdout("removes the replica and its jobs on n2")
}

func TestRemoveRevokesTheLoginOfAFailedFirstDeploy(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.locked(func() { m.broken = "n2" })
	m.change("assign shop --node n2", "")
	m.run("deploy", "shop", "--no-build", "-y").wantExit(exitPartly)
	m.change("rm shop", "")
	if changes := m.takeChanges(); !strings.Contains(changes, "n1 -db/grant.sql.shop.n2") {
		t.Errorf("changes = %q, want the login to be revoked", changes)
	}
}

func TestRemoveForgetsAModuleWithoutData(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	build := builtResult("shop", "2", func(m *schema.Manifest) {
		m.Resources[0].Env, m.OwnSecrets = map[string]string{"VERSION": "2"}, map[string]schema.OwnSecret{"key": {Shared: true}}
	})
	m.Hold(build)
	m.change("config set shop VERSION=old --plain", "")
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=old")
	m.change("rm shop --no-backup", "").wantStdout("removed shop")
	// These are logs, have the history of a node, or are left to retention.
	kept := []string{"audit_records", "commands", "manifest_documents", "operations", "outbox", "declarations", "parts", "pushes", "work"}
	for table, rows := range m.dumpTables() {
		if strings.Contains(rows, "shop") && !slices.Contains(kept, table) {
			t.Errorf("the table %s still has the module: %.600s", table, rows[max(0, strings.Index(rows, "shop")-100):])
		}
	}
	m.Hold(build)
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=2").wantStdout("shop v1")
}

func TestRemoveRefusesChangesUntilItIsCancelled(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=1")
	m.allowDrops()
	m.locked(func() { m.off = "n2" })
	removal := m.start(t, "waiting for shop v", "rm", "shop", "--delete-data", "--no-backup", "--confirm", "shop")
	m.run("status", "shop").wantStdout("it is being removed")
	for _, again := range []string{"assign shop --node n3", "place shop", "deploy shop --no-build -y"} {
		m.run(strings.Fields(again)...).wantExit(exitFailed).wantStderr("during the removal of shop", "mesh cancel shop")
	}
	m.run("rm", "shop", "--cancel").wantExit(exitDone).wantStdout("no data was deleted")
	removal.wait().wantExit(exitPartly).wantStderr("cancelled by anna")
	m.run("rm", "shop", "--cancel").wantExit(exitFailed).wantStderr("no removal of shop is in progress")
	m.run("place", "shop").wantExit(exitDone)
}

func TestLongRemoveContinuesWithoutItsClientAtEachStep(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=1")
	m.allowDrops()
	n4, proceed := m.Join("n4"), make(chan struct{})
	reportVolumes := func(list string) {
		n4.Report(func(r *schema.Report) {
			r.Inventory = map[string]json.RawMessage{schema.InventoryVolumes: []byte(list)}
		})
	}
	n4.Execute(func(order command.Order) command.Answer {
		select {
		case <-proceed:
		case <-t.Context().Done():
		}
		return command.Answer{ID: order.ID, State: command.StateSucceeded}
	})
	reportVolumes(`[{"module": "shop", "name": "uploads"}]`)
	m.waitForOutput("volume ls", "shop/uploads")
	m.locked(func() { m.off = "n2" })

	for _, step := range []struct {
		message string
		finish  func()
	}{
		{"waiting for shop v2 to finish", m.powerOn},
		{"deleting the volume uploads on n4", func() { close(proceed) }},
		{"waiting for node n4 to report its volume uploads", func() { reportVolumes(`[]`) }},
	} {
		removal := m.start(t, step.message, "rm", "shop", "--delete-data", "--no-backup", "--confirm", "shop")
		removal.interrupt()
		removal.wait().wantStderr("the removal of shop continues")
		m.run("deploy", "shop", "--no-build", "-y").wantExit(exitFailed).wantStderr("during the removal of shop")
		step.finish()
	}
	if op := m.awaitNewest(api.KindRemove); op.State != api.OperationSucceeded || m.versions() != "" {
		t.Errorf("removal = %+v with the versions %q, want a success and none", op, m.versions())
	}
}

// allowDrops gives db a version that can delete databases.
func (m *shopMesh) allowDrops() {
	const grants = "/var/lib/mesh/db/grants"
	m.Hold(builtResult("db", "2", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "sql", Scope: "mesh", Port: 5432, Grants: grants}}
		m.Resources = append(m.Resources, schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: schema.ReceiptsDirectory(grants)})
	}))
	m.nodes[0].Execute(func(order command.Order) command.Answer {
		return command.Answer{ID: order.ID, State: command.StateSucceeded}
	})
}

// powerOn lets the node that is off apply the declaration that it has missed, once there is one.
func (m *shopMesh) powerOn() {
	var apply func()
	reconciletest.Until(m.t, "the node has missed a declaration", func() bool {
		m.locked(func() {
			if apply = m.missed; apply != nil {
				m.off, m.missed = "", nil
			}
		})
		return apply != nil
	})
	apply()
}

// awaitNewest returns the newest operation of a kind, once it has ended.
func (m *mesh) awaitNewest(kind api.OperationKind) (op api.Operation) {
	m.t.Helper()
	reconciletest.Until(m.t, "the "+string(kind)+" has ended", func() bool {
		for _, op = range reconciletest.Do(m.Mesh, api.OperationList, api.OperationListIn{}).Operations {
			if op.Kind == kind {
				return op.Done()
			}
		}
		return false
	})
	return op
}
