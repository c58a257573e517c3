package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestLatePipelineLeavesTheNewerCommit(t *testing.T) {
	m := &commitMesh{gitMesh: newGitMesh(t)}
	commit := func(version string) string {
		m.commitVersion("shop", version)
		return m.repo.Run("rev-parse", "HEAD")
	}
	commit("1")
	m.mustRun("repo add "+m.repo.URL(), "assign shop --node n1", "deploy shop -y")
	second := commit("2")
	third := commit("3")
	fourth := commit("4")

	m.mustRun("deploy shop -y --commit " + third)
	m.mustRun("deploy shop -y --commit " + second).wantStdout("serves the newer commit " + third[:7]).wantStderr("--replace")
	m.mustRun("push --behind -y")
	m.wantVersion("shop", "3")

	m.mustRun("deploy shop -y --replace --commit " + second).wantStdout("steps back from commit " + third[:7] + " to the older " + second[:7])
	m.wantVersion("shop", "2")

	// The older commit's deploy starts while that of the newer one runs.
	newer := reconciletest.Do(m.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Commit: fourth})
	m.mustRun("deploy shop -y --commit " + third).wantStdout("serves the newer commit " + fourth[:7])
	if state := m.awaitEnd(newer.ID).State; state != api.OperationSucceeded {
		t.Errorf("state of the newer deploy = %s, want succeeded", state)
	}
	m.wantVersion("shop", "4")

	// A revert has the files of the deployed build.
	reverted := commit("5")
	commit("4")
	m.mustRun("deploy shop -y", "deploy shop -y --commit "+reverted).wantStdout("nothing was deployed")
	m.wantVersion("shop", "4")
}
