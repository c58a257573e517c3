package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// reapplyCommand returns the command that a failed --deploy has printed, without "mesh".
func reapplyCommand(t *testing.T, r result) string {
	t.Helper()
	command := regexp.MustCompile(`deploy \w+ --reapply \d+`).FindString(r.stderr)
	if command == "" {
		t.Fatalf("stderr = %q, want a command with --reapply", r.stderr)
	}
	return command
}

// failDeploy runs a command with --deploy while shop cannot start, and returns the command that applies its change again.
func (m *buildingMesh) failDeploy(t *testing.T, command string) string {
	t.Helper()
	m.locked(func() { m.broken = "n2" })
	defer m.locked(func() { m.broken = "" })
	return reapplyCommand(t, m.run(strings.Fields(command+" --deploy -y")...).wantExit(exitPartly))
}

func changeOfVersion(value string) api.DeployIn {
	config := api.ConfigChangeIn{Module: "shop", Set: map[string]string{"VERSION": value}, Plain: true}
	return api.DeployIn{Module: "shop", Build: api.DeployedBuild, Change: &api.DeployChange{Config: &config}}
}

func TestDeployCarriesItsConfigChange(t *testing.T) {
	m := newBuildingMesh(t)
	m.scenario(t, "a declined change is dropped", func(t *testing.T) {
		m.run("config", "set", "shop", "VERSION=live", "--plain", "--deploy").wantExit(exitUsage).wantStdout("config VERSION: added")
		m.deployNew()
		if tables := m.dumpTables(); strings.Contains(tables["kept_secrets"], "change/") || strings.Contains(tables["audit_records"], "config/change") {
			t.Error("the declined change is stored or audited, want neither")
		}
	})
	m.scenario(t, "a failed change is set aside", func(t *testing.T) {
		const secret = "canary-of-a-change"
		m.run("config", "set", "shop", "PENDING=1").wantExit(exitDone)
		reapply := m.failDeploy(t, "config set shop KEY="+secret)
		m.run("config", "get", "shop", "KEY").wantExit(exitFailed)
		m.run("config", "get", "shop", "PENDING").wantExit(exitDone)
		for table, text := range m.dumpTables() {
			if form := testenv.FindSecret(text, secret); form != "" {
				t.Errorf("the value is in %s (%s)", table, form)
			}
		}
		version := m.deployNew()
		m.run(strings.Fields(strings.Replace(reapply, "shop", "other", 1))...).wantExit(exitFailed).wantStderr("has no change")
		m.run(strings.Fields(reapply)...).wantExit(exitUsage) // declined
		m.change(reapply, "n2="+version).wantStdout("config KEY: added")
		m.run("config", "get", "shop", "KEY").wantStdout(secret)
		m.run(strings.Fields(reapply)...).wantExit(exitFailed).wantStderr("has no change")
	})
	m.scenario(t, "a change that failed before is set aside again", func(t *testing.T) {
		m.failDeploy(t, "config set shop VERSION=typo --plain")
		reapplyCommand(t, m.run("config", "set", "shop", "VERSION=typo", "--plain", "--deploy", "-y").wantExit(exitBlocked))
		m.deployNew()
	})
	m.scenario(t, "a held-back change stays pending", func(*testing.T) {
		m.Hold(builtResult("needy", "1", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "absent"}} }))
		m.run("config", "set", "needy", "A=b", "--deploy", "-y").wantExit(exitBlocked).wantStderr("stays pending")
		m.run("config", "get", "needy", "A").wantExit(exitDone).wantStdout("b\n")
	})
	m.scenario(t, "the change needs its own permission", func(t *testing.T) {
		version := m.deployNew()
		reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{{Role: "viewer"}}})
		m.execSQL(`UPDATE mesh.operators SET actions = '{mesh:delivery:*}' WHERE name = 'ci'`)
		body, _ := json.Marshal(changeOfVersion("forbidden"))
		if _, err := m.Host.Invoke(t.Context(), extension.Caller{Name: "ci", Actions: []string{"mesh:delivery:*"}}, "operations/deploy", body); err != nil {
			t.Fatal(err)
		}
		if op := m.wantResult(api.OperationFailed, version); !strings.Contains(op.Error.Message, api.ConfigChange.Action) {
			t.Errorf("error = %q, want the missing %s", op.Error.Message, api.ConfigChange.Action)
		}
	})
	m.scenario(t, "status shows the queue, and cancel empties it", func(t *testing.T) {
		version := m.deployNew()
		resume := m.pauseAt(api.DeployPlan)
		reconciletest.Do(m.Mesh, api.OperationDeploy, changeOfVersion("queued"))
		m.awaitOperation("the deploy waits", operations.IsQueued)
		reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale})
		m.run("status", "shop").wantStdout("the deploy of shop: waiting for the move of shop (anna", "position 1: waiting for the move of shop")
		m.change("cancel shop", "n2="+version).wantStdout("cancelled 2 changes of shop")
		resume()
		m.run("cancel", "shop", "-y").wantExit(exitFailed).wantStderr("no unfinished change")
		m.deployNew()
	})
	m.scenario(t, "a rollback overrules the change's release", func(t *testing.T) {
		version := m.deployNew()
		resume := m.pauseAt(api.DeployRelease)
		reconciletest.Do(m.Mesh, api.OperationDeploy, changeOfVersion("overruled"))
		m.awaitOperation("the release has started", func(op api.Operation) bool { return op.Applying })
		reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback})
		resume()
		m.wantResult(api.OperationOverruled, version)
		reapplyCommand(t, m.run("deploy", "shop", "--follow").wantExit(exitFailed))
		m.deployNew()
	})
	m.scenario(t, "a maintainer's change is audited", func(t *testing.T) {
		reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ben", Grants: []api.Grant{{Role: "maintainer", Scope: "module/shop"}}})
		if _, err := api.OperationDeploy.Do(t.Context(), m.As("ben"), changeOfVersion("live")); err != nil {
			t.Fatal(err)
		}
		m.wantResult(api.OperationSucceeded, "live")
		if got := strings.Count(m.dumpTables()["audit_records"], "ben,config/change"); got != 1 {
			t.Errorf("audit records = %d, want 1", got)
		}
	})
}

func TestRollbackKeepsConfig(t *testing.T) {
	m := newBuildingMesh(t)
	m.change("config set shop KEY=old GONE=1 --deploy", "n2=1")
	m.deployNew()
	m.change("config set shop KEY=rotated --deploy", "n2=2")
	m.change("config set shop VERSION=pending --plain", "n2=2")
	m.change("config unset shop GONE", "n2=2")

	if r := m.change("rollback shop --keep-config", "n2=1"); strings.Contains(r.stdout, "config ") {
		t.Errorf("plan = %q, want no change of the config", r.stdout)
	}
	m.run("config", "get", "shop", "KEY").wantStdout("rotated\n")

	m.change("rollback shop --to v3", "n2=2").wantStdout("config KEY: changed")
	m.run("config", "get", "shop", "KEY").wantStdout("old\n")
	m.change("deploy shop --keep-build", "n2=pending").wantStdout("config GONE: removed")
}
