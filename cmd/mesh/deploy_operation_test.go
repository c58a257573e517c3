package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployChangesOnlyWhatItNames(t *testing.T) {
	m := newBuildingMesh(t)
	m.scenario(t, "config keeps the deployed build", func(t *testing.T) {
		deployed, built := m.deployNew(), m.commit()
		m.change("build shop", "n2="+deployed)
		r := m.change("config set shop A=hunter2 --deploy", "n2="+deployed).wantStdout("config A: added")
		if want := "shop serves " + hex40("shop" + deployed)[:7] + "\n"; !strings.HasSuffix(r.stdout, want) || r.hasLine("source:") || r.hasLine("hunter2") {
			t.Errorf("stdout = %q, want no source, no value, and the last line %q", r.stdout, want)
		}
		m.execSQL(`INSERT INTO catalogue.commits (hash, subject, author, committed_at) VALUES ('` + hex40("shop"+built) + `', 'Add a basket', 'anna', now())`)
		m.change("deploy shop", "n2="+built).wantStdout("source: " + hex40("shop" + deployed)[:7] + " → " + hex40("shop" + built)[:7] + " Add a basket")
	})
	m.scenario(t, "a later rollback overrules, and its build is kept", func(t *testing.T) {
		good, _, newest := m.deployNew(), m.deployNew(), m.commit()
		resume := m.pauseAt(api.DeployBuild)
		_, exited := m.startDeploy(api.DeployBuild)
		m.change("rollback shop", "n2="+good)
		(<-exited).wantExit(exitFailed).wantStderr("overruled by the rollback", "anna")
		var cancelled int
		if err := m.Pool.QueryRow(t.Context(), `SELECT count(cancelled_at) FROM mesh.builds`).Scan(&cancelled); cancelled != 1 {
			t.Errorf("cancelled builds = %d (%v), want that of the overruled deploy", cancelled, err)
		}
		m.change("config set shop B=1 --deploy", "n2="+good)
		resume()
		m.change("build shop", "n2="+good)
		m.change("config unset shop B --deploy", "n2="+good).wantStdout("config B: removed")
		m.change("stop shop", "").wantStdout("shop is stopped at")
		m.change("start shop", "n2="+good)
		m.change("deploy shop", "n2="+newest)
	})
	m.scenario(t, "a commit is deployed instead of the newest", func(*testing.T) {
		tested, newest := m.commit(), m.commit()
		m.change("deploy shop --commit "+hex40("shop"+tested), "n2="+tested)
		m.change("deploy shop", "n2="+newest)
		m.change("rollback shop", "n2="+tested)
		m.change("deploy shop --commit "+hex40("shop"+newest), "n2="+newest)
		m.change("deploy shop --at "+shopBuild(tested).Digest, "n2="+tested)
		m.run("deploy", "shop", "-y", "--commit", hex40("shop"+newest)).wantExit(exitBlocked).wantStderr("is pinned", "mesh place shop --latest")
		m.change("place shop --latest", "n2="+tested)
	})
	m.scenario(t, "a reviewed plan keeps its build", func(*testing.T) {
		reviewed := m.commit()
		reconciletest.Do(m.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Review: true})
		op := m.awaitOperation("the plan is ready", func(op api.Operation) bool { return op.State == api.OperationConfirming })
		m.Hold(shopBuild(m.commit()))
		reconciletest.Do(m.Mesh, api.OperationConfirm, api.OperationConfirmIn{ID: op.ID, Hash: op.Plan.Hash})
		m.wantResult(api.OperationSucceeded, reviewed)
		m.run("deploy", "shop").wantExit(exitUsage).wantStdout("shop/run")
		m.wantResult(api.OperationCancelled, reviewed)
	})
	m.scenario(t, "a later deploy overrules", func(t *testing.T) {
		m.commit()
		reconciletest.Do(m.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Review: true})
		op := m.awaitOperation("the plan is ready", func(op api.Operation) bool { return op.State == api.OperationConfirming })
		m.deployNew()
		for op = reconciletest.Do(m.Mesh, api.OperationConfirm, api.OperationConfirmIn{ID: op.ID, Hash: op.Plan.Hash}); !op.Done(); {
			op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
		}
		if op.State != api.OperationOverruled {
			t.Errorf("state = %s, want overruled", op.State)
		}
	})
	m.scenario(t, "a later release by an older client overrules", func(*testing.T) {
		m.commit()
		reconciletest.Do(m.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Review: true})
		m.awaitOperation("the plan is ready", func(op api.Operation) bool { return op.State == api.OperationConfirming })
		newer := m.commit()
		m.Hold(shopBuild(newer))
		reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
		m.wantResult(api.OperationOverruled, newer)
	})
	m.scenario(t, "a maintainer deploys only commits of the watched branch", func(t *testing.T) {
		deployed, tested, _ := m.deployNew(), m.commit(), m.commit()
		reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{{Role: "maintainer", Scope: "module/shop"}}})
		deploy := func() {
			if _, err := api.OperationDeploy.Do(t.Context(), m.As("ci"), api.DeployIn{Module: "shop", Commit: hex40("shop" + tested)}); err != nil {
				t.Fatal(err)
			}
		}
		deploy()
		if op := m.wantResult(api.OperationFailed, deployed); op.Error.Code != api.CodeForbidden || len(op.Builds) > 0 {
			t.Errorf("error = %v, builds = %v, want a refusal before any build", op.Error, op.Builds)
		}
		m.execSQL(`INSERT INTO catalogue.changes (kind, subject, data) VALUES ('sources', '` + repository + `', '{"commit": "` + hex40("shop"+tested) + `"}')`)
		deploy()
		m.wantResult(api.OperationSucceeded, tested)
	})
	m.scenario(t, "an automatic deploy builds a dependency", func(t *testing.T) {
		m.requireClock()
		version := m.commit()
		reconciletest.Do(m.Mesh, api.RepositoryAuto, api.RepositoryAutoIn{URL: repository, Mode: api.AutoDeploy})
		m.awaitOperation("the automatic deploy has started", func(op api.Operation) bool { return op.By == "extension environments" })
		if op := m.wantResult(api.OperationSucceeded, version); len(op.Builds) != 2 {
			t.Errorf("builds = %v, want those of shop and clock", op.Builds)
		}
	})
}

func TestLongDeployOutlivesItsClientAndController(t *testing.T) {
	m := newBuildingMesh(t)
	for _, step := range []api.OperationStep{api.DeployPoll, api.DeployBuild, api.DeployPlan, api.DeployRelease} {
		m.scenario(t, "both are lost in the step "+string(step), func(*testing.T) {
			version, resume := m.commit(), m.pauseAt(step)
			stop, exited := m.startDeploy(step)
			stop(cli.ErrTerminated)
			(<-exited).wantExit(exitInterrupted).wantStderr("the deploy of shop continues")
			m.restartController()
			resume()
			m.change("deploy shop --follow", "n2="+version)
		})
		m.scenario(t, "the client waits for the controller in the step "+string(step), func(*testing.T) {
			version, resume := m.commit(), m.pauseAt(step)
			_, exited := m.startDeploy(step)
			m.restartController()
			resume()
			(<-exited).wantExit(exitDone)
			m.wantResult(api.OperationSucceeded, version)
		})
		m.scenario(t, "Ctrl-C in the step "+string(step), func(*testing.T) {
			old, version, resume := m.deployNew(), m.commit(), m.pauseAt(step)
			stop, exited := m.startDeploy(step)
			stop(nil)
			r := (<-exited).wantExit(exitInterrupted)
			resume()
			if step == api.DeployRelease {
				r.wantStderr("mesh deploy shop --follow", "mesh cancel shop")
				m.wantResult(api.OperationSucceeded, version)
			} else {
				m.wantResult(api.OperationCancelled, old)
			}
		})
	}
	m.scenario(t, "the controller dies between each step and its record", func(t *testing.T) {
		count := func() (n [2]int) {
			if err := m.Pool.QueryRow(t.Context(), `SELECT (SELECT count(*) FROM mesh.builds), count(*) FROM mesh.releases`).Scan(&n[0], &n[1]); err != nil {
				t.Fatal(err)
			}
			return n
		}
		before := count()
		m.execSQL(`
CREATE SEQUENCE mesh.writes;
CREATE FUNCTION mesh.die() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN IF nextval('mesh.writes') % 2 = 1 THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF; RETURN NEW; END $$;
CREATE TRIGGER die BEFORE UPDATE ON mesh.operations FOR EACH ROW WHEN (OLD.status - 'message' - 'revision' - 'id' <> NEW.status - 'message' - 'revision' - 'id')
EXECUTE FUNCTION mesh.die()`)
		m.deployNew()
		m.execSQL(`DROP TRIGGER die ON mesh.operations`)
		if got, want := count(), [2]int{before[0] + 1, before[1] + 1}; got != want {
			t.Errorf("builds and releases = %v, want %v", got, want)
		}
	})
}

func TestLongDeployEndsWithoutItsRelease(t *testing.T) {
	m := newBuildingMesh(t)
	for _, c := range []struct {
		name, message string
		state         api.OperationState
		interfere     func()
	}{
		{"cancelled", "cancelled by anna", api.OperationCancelled, func() { m.change("deploy shop --cancel", "n2=1") }},
		{"role revoked", "lacks permission", api.OperationFailed, func() { m.run("operator", "revoke", "ci", "deployer", "-y").wantExit(exitDone) }},
		{"operator expired", "has expired", api.OperationFailed, func() { m.execSQL(`UPDATE mesh.operators SET expires = now() WHERE name = 'ci'`) }},
		{"token replaced", "was replaced", api.OperationFailed, func() { reconciletest.Do(m.Mesh, api.OperatorRenew, api.OperatorTokenIn{Name: "ci"}) }},
		{"mesh restored", "recovered from a backup", api.OperationCancelled, func() {
			m.Transact(func(tx pgx.Tx) error {
				return m.Host.RecordRestore(t.Context(), tx, extension.Restore{Epoch: 2, Node: "n1", Manifests: []string{}})
			})
		}},
	} {
		m.scenario(t, c.name, func(t *testing.T) {
			reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{{Role: "deployer"}}})
			m.commit()
			resume := m.pauseAt(api.DeployPlan)
			if _, err := api.OperationDeploy.Do(t.Context(), m.As("ci"), api.DeployIn{Module: "shop"}); err != nil {
				t.Fatal(err)
			}
			m.awaitOperation("the deploy waits", operations.IsQueued)
			c.interfere()
			resume()
			if op := m.wantResult(c.state, "1"); !strings.Contains(op.Error.Message, c.message) {
				t.Errorf("error = %q, want %q", op.Error.Message, c.message)
			}
			if c.state == api.OperationFailed {
				if out := m.run("plan", "n2"); strings.Contains(out.stdout, "shop/run") {
					t.Errorf("plan = %s, want none with the revoked deploy's build", out.stdout)
				}
			}
			m.run("operator", "rm", "ci", "-y").wantExit(exitDone)
		})
	}
}

func TestDeployRefusesContradictoryFlags(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for flags, want := range map[string]string{
		"--commit=":                "expected a full hash",
		"--commit=no-such-branch":  "expected a full hash",
		"--commit=HEAD --no-build": "--commit cannot be combined with --no-build",
		"--no-build --keep-build":  "--no-build cannot be combined with --keep-build",
		"--follow --replicas=2":    "--follow cannot be combined",
	} {
		o.run(strings.Fields("deploy shop -y " + flags)...).wantExit(exitUsage).wantStderr(want)
	}
}

func TestDeployHintRepeatsTheRequest(t *testing.T) {
	t.Parallel()
	plan := api.ReleasePlan{Module: "shop", Blocked: []api.Blocked{{Reason: "RolledBack", Remedy: "mesh deploy shop --retry"}}}
	o := scriptedController(t,
		respond(api.ConfigChange, api.Config{}), respond(api.OperationDeploy, api.Operation{State: api.OperationFailed, Plan: &plan, Error: plan.Refusal()}))
	o.run("config", "set", "shop", "A=b", "--deploy", "-y").wantExit(exitBlocked).wantStderr("mesh deploy shop --keep-build --retry\n")
	o.run("deploy", "shop", "--no-build", "--set", "a=b c", "-y").wantExit(exitBlocked).wantStderr("mesh deploy shop --no-build --set='a=b c' --retry\n")
}

func TestRotationHintKeepsTheDeployedBuild(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.SecretRotate, api.SecretRotateOut{Nodes: []string{"n1"}}))
	o.run("secret", "rotate", "shop", "postgresql").wantExit(exitDone).wantStdout("mesh deploy shop --keep-build\n")
}

// requireClock makes new commits of shop require a provider that is in another repository and has not been built.
func (m *buildingMesh) requireClock() {
	m.Source("clock", "1")
	m.execSQL(`
INSERT INTO catalogue.repositories (url, ref, state) VALUES ('https://forge.example/clock.git', '', 'ok');
UPDATE catalogue.sources SET repository_id = (SELECT max(id) FROM catalogue.repositories) WHERE module = 'clock'`)
	for _, module := range []schema.Module{
		{Name: "clock", Provides: []schema.Provision{clockProvision}}, {Name: "shop", Requires: []schema.Requirement{{Name: clockProvision.Name}}},
	} {
		document, _ := json.Marshal(module)
		m.execSQL(`UPDATE catalogue.sources SET document = '` + string(document) + `' WHERE module = '` + module.Name + `'`)
	}
	m.needsClock.Store(true)
}
