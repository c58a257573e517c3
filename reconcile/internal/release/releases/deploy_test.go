package releases_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployMigratesOnceAndLeavesOtherChangesPending(t *testing.T) {
	l := newLab(t)
	plan := reconciletest.Do(l.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop"})
	l.finish(l.start(api.ReleaseIn{Module: "shop", Hash: plan.Hash}), api.ReleaseSucceeded)
	l.wantLog("n4 grant:n1, n4 grant:n2, n4 grant:n3, n4 db=1, migrate, n1 shop=1, n2 shop=1, n3 shop=1")
	l.wantBehind()

	l.build("shop", "2")
	l.build("db", "2")
	l.build("blog", "1")
	l.assign("blog", "n1")
	l.move("n3", "n4")
	l.wantRefused(api.ReleaseIn{Module: "shop", Hash: plan.Hash}, "changed after the plan")
	l.wantRefused(api.ReleaseIn{Module: "typo"}, "unknown")
	l.wantRefused(api.ReleaseIn{Module: "blog", Kind: api.ReleaseScale}, "not been deployed")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.wantLog("n4 grant:n4, migrate, n4 shop=2, n1 shop=2, n2 shop=2, n3 -shop, n4 -grant:n3")
	l.wantBehind("n1", "n4")

	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.finish(l.deploy("db"), api.ReleaseSucceeded)
	l.wantLog("n4 db=2")
	l.wantBehind("n1")
}

func TestFailedMigrationChangesNoReplicaAndNeedsRetry(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.broken = "migrate"
	r := l.finish(l.deploy("shop"), api.ReleaseFailed)
	log := reconciletest.Do(l.Mesh, api.JobLog, api.JobLogIn{Module: "shop", ID: r.Steps[0].Run})
	if log.Text != "no such table" {
		t.Errorf("log = %q, want the job's output", log.Text)
	}
	l.wantRefused(api.ReleaseIn{Module: "shop"}, "failed before")
	l.wantBehind()
	l.build("blog", "1")
	l.assign("blog", "n1")
	l.push(nodeNames...)
	l.respond()
	l.wantLog("migrate, n1 blog=1")

	l.broken = ""
	l.finish(l.start(api.ReleaseIn{Module: "shop", Retry: true}), api.ReleaseSucceeded)
	l.wantLog("migrate, n1 shop=2, n2 shop=2, n3 shop=2")
}

func TestFailureCancelAndRollbackRestoreEveryReplica(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.broken = "n3 shop=2"
	l.finish(l.deploy("shop"), api.ReleaseRolledBack)
	l.wantLog("migrate, n1 shop=2, n2 shop=2, n3 shop=2 fails, n2 shop=1, n1 shop=1")

	l.build("shop", "3")
	id := l.deploy("shop")
	l.runUntil(id, 2)
	reconciletest.Do(l.Mesh, api.ReleaseCancel, api.ReleaseRef{ID: id})
	l.finish(id, api.ReleaseRolledBack)
	l.wantLog("migrate, n1 shop=3, n1 shop=1")
	var cancelledBy string
	l.Transact(func(tx pgx.Tx) error {
		return tx.QueryRow(t.Context(), `SELECT coalesce(status->>'cancelledBy', '') FROM mesh.releases WHERE id = $1`, id).Scan(&cancelledBy)
	})
	if want := reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: id}).By; cancelledBy != want {
		t.Errorf("stored cancelledBy = %q, want %q", cancelledBy, want)
	}

	l.build("shop", "4")
	good := l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantLog("migrate, n1 shop=4, n2 shop=4, n3 shop=4, n1 shop=1, n2 shop=1, n3 shop=1")
	l.assign("shop", "n4")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.wantLog("n4 grant:n4, n4 shop=1")
	l.wantBehind()

	l.wantRefused(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}, "already rolled back")
	l.wantRefused(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, To: id}, "not a successful deploy")
	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, To: good.ID}), api.ReleaseSucceeded)
	l.wantLog("n1 shop=4, n2 shop=4, n3 shop=4, n4 shop=4")
}

func TestRotationRevokesOldLoginsLast(t *testing.T) {
	l := newDeployedLab(t)
	rotation := api.SecretRotateIn{Module: "shop", Name: "sql", Node: "n2"}
	for _, start := range []func() int64{func() int64 { return l.deploy("shop") }, func() int64 { return l.firstPart(l.push("n2")) }} {
		reconciletest.Do(l.Mesh, api.SecretRotate, rotation)
		id := start()
		l.runUntil(id, 1)
		l.wantLog("n4 grant:n2")
		l.finish(id, api.ReleaseSucceeded)
		l.wantLog("n4 -grant:n2")
		l.wantBehind()
	}

	l.assign("shop", "n4")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	rotation.Node, l.log = "n4", nil
	reconciletest.Do(l.Mesh, api.SecretRotate, rotation)
	l.finish(l.push("n4").Release, api.ReleaseSucceeded)
	l.wantLog("n4 grant:n4, n4 -grant:n4")
	l.wantBehind()
}

func TestDeploysOfOneModuleAreSerialised(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	first := l.deploy("shop")
	repeated := l.deploy("shop") // next in line, version 3 could end the first release while that waits for a replica
	l.build("shop", "3")
	for _, id := range []int64{first, repeated, l.deploy("shop")} {
		l.finish(id, api.ReleaseSucceeded)
	}
	l.wantLog("migrate, n1 shop=2, n2 shop=2, n3 shop=2, migrate, n1 shop=3, n2 shop=3, n3 shop=3")
}

func TestTwoDeploysBesidePushLoseNothing(t *testing.T) {
	l := newDeployedLab(t)
	for _, version := range []string{"2", "3"} {
		for _, module := range []string{"shop", "blog", "wiki"} {
			l.build(module, version)
			l.assign(module, "n1")
		}
		plans, runs := l.plans("n1"), len(l.runs())
		var group sync.WaitGroup
		var errs [3]error
		group.Go(func() { _, errs[0] = api.ReleaseStart.Do(t.Context(), l, api.ReleaseIn{Module: "shop"}) })
		group.Go(func() { _, errs[1] = api.ReleaseStart.Do(t.Context(), l, api.ReleaseIn{Module: "blog"}) })
		if version == "2" {
			group.Wait() // the push usually wins the race, so let it come last once
		}
		group.Go(func() { _, errs[2] = api.DeliveryPush.Do(t.Context(), l, api.PushIn{Plans: plans}) })
		group.Wait()
		l.check(errors.Join(errs[:]...))
		for _, r := range slices.Backward(reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Active: true}).Releases) {
			l.finish(r.ID, api.ReleaseSucceeded)
		}
		l.wantVersions("shop", fmt.Sprintf("n1=%s n2=%[1]s n3=%[1]s", version))
		l.wantVersions("blog", "n1="+version)
		l.wantVersions("wiki", "n1="+version)
		l.wantBehind()
		if got := len(l.runs()) - runs; got != 1 {
			t.Errorf("version %s: %d migrations, want 1", version, got)
		}
	}
}

func TestHooksProtectAndAbandonUnfinishedRelease(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	r := l.runUntil(l.deploy("shop"), 0)
	hooks, _ := releases.Extensions(releases.Config{})
	references, err := hooks.References(t.Context(), nil, l.Pool)
	l.check(err)
	for _, digest := range []string{r.Manifest, r.Previous, reconciletest.Digest("shop2")} {
		if !slices.ContainsFunc(references, func(r extension.Reference) bool { return r.Digest == digest }) {
			t.Errorf("references = %v, want %s", references, digest)
		}
	}
	l.Transact(func(tx pgx.Tx) error {
		_, err := hooks.Prune(t.Context(), nil, tx, extension.PruneLimits{Batch: 10})
		return errors.Join(err, hooks.AfterRestore(t.Context(), nil, tx, extension.Restore{}))
	})
	l.finish(r.ID, api.ReleaseFailed)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
}

func TestScaleDoesNotSplitReplicasBetweenDatabases(t *testing.T) {
	l := newDeployedLab(t)
	l.build("crm", "1")
	l.assign("crm", "n1")
	l.finish(l.deploy("crm"), api.ReleaseSucceeded)
	reconciletest.Do(l.Mesh, api.AssignmentAdd, api.AssignIn{Module: "crm", Node: "n2", Shares: map[string]string{"sql": "shop"}})
	scale := api.ReleaseIn{Module: "crm", Kind: api.ReleaseScale}
	l.wantRefused(scale, "a new replica would use the database")

	l.finish(l.deploy("crm"), api.ReleaseSucceeded)
	l.assign("crm", "n3")
	l.finish(l.start(scale), api.ReleaseSucceeded)
	l.wantVersions("crm", "n1=1 n2=1 n3=1")
}

// operator calls the API with only the roles that were granted to name.
type operator struct {
	*lab
	name string
}

func (o operator) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := o.Host.Invoke(ctx, extension.Caller{Name: o.name}, strings.TrimPrefix(path, "/api/mesh/"), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

func TestReleaseNeedsPermissionOnEveryReplicaNode(t *testing.T) {
	l := newDeployedLab(t)
	stopAs := func(name string, scopes ...string) error {
		in := api.OperatorAddIn{Name: name}
		for _, scope := range scopes {
			in.Grants = append(in.Grants, api.Grant{Role: "deployer", Scope: scope})
		}
		reconciletest.Do(l.Mesh, api.OperatorAdd, in)
		_, err := api.ReleaseStart.Do(t.Context(), operator{l, name}, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)})
		return err
	}
	var refused *api.Error
	if err := stopAs("staging", "module/shop", "node/n1"); !errors.As(err, &refused) || refused.Code != api.CodeForbidden {
		t.Errorf("error = %v, want %s", err, api.CodeForbidden)
	}
	l.wantBehind()
	l.check(stopAs("production", "module/shop", "node/n1", "node/n2", "node/n3"))
}

func TestDeployWithNothingToChangeFailsIfNoReplicaRuns(t *testing.T) {
	l := newDeployedLab(t)
	for _, c := range []struct {
		name    string
		crashed []string
		want    api.OperationState
	}{
		{"one replica is down", []string{"n1"}, api.OperationSucceeded},
		{"all replicas are down", []string{"n2", "n3"}, api.OperationFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, node := range c.crashed {
				l.report(node, schema.Report{
					Seen: l.seen[node], Applied: l.seen[node], Outcome: api.NodeApplied,
					Resources: []schema.ResourceStatus{{ID: "shop/run", Type: schema.TypeContainer, Phase: "failing"}},
				})
			}
			op := reconciletest.Do(l.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Build: api.LastBuild})
			for !op.Done() {
				op = reconciletest.Do(l.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
			}
			if op.State != c.want || len(op.Plan.Steps) > 0 {
				t.Errorf("deploy = %+v (%v), want %s without steps", op, op.Error, c.want)
			}
		})
	}
}

func TestReleaseRepeatsTheWarningOfAHost(t *testing.T) {
	l := newDeployedLab(t)
	l.editReport = func(r *schema.Report) {
		r.Inventory = map[string]json.RawMessage{
			schema.InventoryModules: json.RawMessage(`{"shop": {"outcome": "applied", "ready": true, "warning": "shop/run was stopped first"}}`),
		}
	}
	l.build("shop", "2")
	l.wantWarning(l.finish(l.deploy("shop"), api.ReleaseSucceeded), "n2: shop/run was stopped first")
}
