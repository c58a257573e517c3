package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func (m *mesh) moduleStatus(name string) api.ModuleStatus {
	m.t.Helper()
	for _, status := range reconciletest.Do(m.Mesh, api.ModuleList, api.None{}).Modules {
		if status.Module == name {
			return status
		}
	}
	m.t.Fatalf("module %s is not listed", name)
	return api.ModuleStatus{}
}

func TestPushSendsOnlyTheDesiredCommit(t *testing.T) {
	m := newBuildingMesh(t)
	push := func(version string) {
		m.t.Helper()
		m.change("push n2", "n2="+version)
	}
	review := func() api.OperationCancelIn {
		reconciletest.Do(m.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Review: true})
		return api.OperationCancelIn{ID: m.awaitOperation("the plan is ready", func(op api.Operation) bool { return op.State == api.OperationConfirming }).ID}
	}
	m.scenario(t, "another ref", func(*testing.T) {
		m.head.Add(1) // only the builder sees this commit
		deploy := "deploy shop --commit " + hex40("shop2")
		m.change("build "+repository+" modules/shop --ref pr-7", "n2=1").wantStderr("mesh " + deploy)
		push("1")
		m.change(deploy, "n2=2")
		push("2")
	})
	m.scenario(t, "the watched ref by name", func(*testing.T) {
		version := m.commit()
		m.execSQL(`UPDATE catalogue.repositories SET head_ref = 'refs/heads/main'`)
		m.change("build "+repository+" modules/shop --ref main", "n2=2")
		push(version)
	})
	m.scenario(t, "a deploy is cancelled during its build", func(*testing.T) {
		version := m.commit()
		resume := m.pauseAt(api.DeployBuild)
		_, exited := m.startDeploy(api.DeployBuild)
		m.change("deploy shop --cancel", "n2=3")
		resume()
		<-exited
		m.wantResult(api.OperationCancelled, "3")
		push("3")
		m.change("build --behind", "n2=3")
		push(version)
	})
	m.scenario(t, "two deploys are declined", func(*testing.T) {
		m.commit()
		first := review()
		m.commit()
		reconciletest.Do(m.Mesh, api.OperationCancel, review())
		reconciletest.Do(m.Mesh, api.OperationCancel, first)
		push("4")
	})
	m.scenario(t, "a plan is never confirmed", func(*testing.T) {
		review()
		m.execSQL(`UPDATE mesh.operations SET task = task || '{"planned": "2020-01-01T00:00:00Z"}' WHERE finished_at IS NULL`)
		m.wantResult(api.OperationFailed, "4")
		push("4")
	})
	m.scenario(t, "a declined deploy leaves a build that was also requested", func(*testing.T) {
		version := m.commit()
		declined := review()
		m.change("build shop", "n2=4")
		reconciletest.Do(m.Mesh, api.OperationCancel, declined)
		push(version)
	})
	m.scenario(t, "a declined deploy leaves a rollback", func(*testing.T) {
		good := m.deployNew()
		m.deployNew()
		m.change("rollback shop", "n2="+good)
		fixed := m.commit()
		m.run("deploy", "shop").wantExit(exitUsage)
		push(good)
		m.change("deploy shop", "n2="+fixed)
		push(fixed)
	})
}

func TestDeployWithoutItsPlannedReplicasFails(t *testing.T) {
	m := newBuildingMesh(t)
	m.Source("clock", "1")
	m.change("build clock", "n2=1")
	// The release ends as one does whose second draft has found no replica.
	m.execSQL(`
CREATE FUNCTION mesh.empty_release() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.status = NEW.status - 'manifest'; RETURN NEW; END $$;
CREATE TRIGGER empty_release BEFORE UPDATE ON mesh.releases FOR EACH ROW EXECUTE FUNCTION mesh.empty_release()`)
	m.run("deploy", "clock", "-y").wantExit(exitFailed).wantStderr("clock runs on no node")
}

func TestLongDeclinedUploadWaitsForItsDeploy(t *testing.T) {
	p := newSnapshotPipeline(t)
	shell := initShopCheckout(t)
	p.run("launch", "-y").wantExit(exitDone)
	deployed := p.moduleStatus("shop").Digest

	shell(`sed -i s/tiny:1/tiny:2/ compose.yaml`)
	p.run("deploy", "shop").wantExit(exitUsage)
	p.run("build", "--behind").wantExit(exitDone).wantStderr("the last upload of shop was not deployed")
	if got := p.moduleStatus("shop").Digest; got != deployed {
		t.Fatalf("manifest after the declined deploy = %s, want %s", got, deployed)
	}

	p.run("deploy", "shop", "-y", "--no-backup").wantExit(exitDone)
	builds := reconciletest.Do(p.Mesh, api.BuildList, api.BuildListIn{Module: "shop"}).Builds
	if got := p.moduleStatus("shop").Digest; got != builds[1].Digest || builds[0].State != "unchanged" {
		t.Errorf("manifest = %s, builds = %+v, want the declined build reused", got, builds)
	}
}
