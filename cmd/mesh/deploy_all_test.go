package main

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployAllHoldsBackOnlyABrokenModuleAndItsConsumers(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	const provides, requires = `"provides": [{"name": "rates", "scope": "mesh", "port": 9300}],`, `"requires": [{"name": "rates"}],`
	m.writeApp("tools", "tools", provides, `"VERSION": "1"`)
	m.deploy(m.commit()).wantExit(exitDone)

	m.breakBuild("tools", "2", provides)
	m.change("shop", "2")
	m.change("quotes", "2")
	m.writeApp("quotes", "quotes", requires, `"VERSION": "2"`)
	broken := m.commit()
	for range 2 { // a second run must not pass either
		m.deploy(broken).wantExit(exitPartly).wantStdout("tools does not serve", "it requires tools")
		m.wantServed("shop=2 tools=1")
	}
	m.mustRun("push --behind -y")
	m.wantServed("shop=2 tools=1")

	m.change("shop", "3")
	r := m.deploy(m.commit()).wantExit(exitDone).wantStderr("warning: tools does not serve")
	if count := strings.Count(r.stdout+r.stderr, "tools does not"); count != 1 {
		t.Errorf("%d lines about tools, want 1:\n%s%s", count, r.stdout, r.stderr)
	}
	m.wantServed("quotes=2 shop=3 tools=1")

	m.repo.Write("tools/module.json", "{")
	m.deploy(m.commit()).wantExit(exitPartly).wantStdout("tools/module.json")
	m.writeApp("tools", "tools", provides, `"VERSION": "2"`)
	m.deploy(m.commit()).wantExit(exitDone)
	m.wantServed("quotes=2 shop=3 tools=2")
	m.wantNeverMixed("tools")
}

func TestDeployAllHoldsBackAModuleWhoseSecretVariableHasNoValue(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	m.change("shop", "2")
	m.change("tools", "2")
	m.writeApp("blog", "blog", "", `"VERSION": "2"`)
	m.repo.Write("mesh.json", `{"schema": 1,
		"assignments": [{"module": "builder", "node": "b"}, {"module": "blog", "node": "n1"}, {"module": "shop", "node": "n1"}, {"module": "tools", "node": "n1"}],
		"config": [{"module": "blog", "plain": {"THEME": "2"}, "secret": ["KEY"]}, {"module": "shop", "plain": {"THEME": "2"}, "secret": ["KEY"]},
			{"module": "tools", "plain": {"THEME": "2"}}]}`)
	commit := m.repo.Commit("Use a key")
	m.deploy(commit).wantExit(exitPartly).wantStdout("shop does not serve", "blog does not serve", "has no value: KEY")
	m.wantServed("shop=1 tools=2")

	m.mustRun("config set shop KEY=a", "config set blog KEY=b")
	m.deploy(commit).wantExit(exitDone)
	m.wantServed("blog=2 shop=2 tools=2")
}

func TestRefusedEnvFileBlocksNoRollback(t *testing.T) {
	m := newGitMesh(t)
	commit := func(password string) {
		m.repo.Write("module.json", `{"name": "shop", "compose": {"files": ["compose.yaml"]}}`)
		m.repo.Write("compose.yaml", "services: {run: {image: '"+m.host+"/app:1', environment: {KEY: '${KEY}'}}}")
		m.repo.Write(".env", "KEY="+password+"\n")
		m.repo.Commit("Change the key")
	}
	commit("one")
	m.mustRun("repo add "+m.repo.URL(), "assign shop --node n1", "deploy shop -y")
	commit("two")
	m.mustRun("deploy shop -y")
	commit("th$$ree")
	if r := m.run("deploy", "shop", "-y"); !strings.Contains(r.stdout+r.stderr, "a $ would be dropped from KEY") {
		t.Fatalf("deploy = %s%s, want a refusal of .env", r.stdout, r.stderr)
	}
	m.mustRun("rollback shop -y")
	if got := m.container("n1", "shop").Env["KEY"]; got != "one" {
		t.Errorf("KEY = %q, want one", got)
	}
}

func TestDeployAllWarnsOfAnEarlierFailedRelease(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	m.failing.Store(new(func(d schema.Declaration) bool { return m.containerIn(d, "tools").Env["VERSION"] == "bad" }))
	m.change("tools", "bad")
	bad := m.commit()
	for range 2 {
		m.deploy(bad).wantExit(exitPartly).wantStdout("tools does not serve")
	}
	m.change("shop", "2")
	m.deploy(m.commit()).wantExit(exitDone).wantStderr("warning: tools does not serve", "failed before")
	m.wantServed("shop=2 tools=1")
	m.deploy(bad).wantExit(exitPartly).wantStdout("nothing was pushed", "tools does not serve")

	m.failing.Store(nil)
	m.deploy(m.commit(), "--retry").wantExit(exitDone)
	m.wantServed("shop=2 tools=bad")
}

func TestDeployAllDeploysExactlyAMergedCommit(t *testing.T) {
	m := newCommitMesh(t, "shop")
	commits := map[string]string{}
	for _, version := range []string{"2", "3", "4"} {
		m.change("shop", version)
		commits[version] = m.commit()
	}
	m.change("shop", "unmerged")
	m.writeMeshJSON()
	m.propose("Unmerged")
	for _, commit := range []string{m.repo.Run("rev-parse", "pr"), strings.Repeat("a", 40)} {
		m.deploy(commit).wantExit(exitFailed).wantStderr("is not in the recent history")
	}
	m.wantServed("shop=1")

	m.deploy(commits["3"]).wantExit(exitDone)
	m.wantServed("shop=3")
	m.deploy(commits["2"]).wantExit(exitDone).wantStdout("nothing was pushed", commits["3"][:7])
	m.wantServed("shop=3")

	m.mustRun("apply --behind -y", "deploy shop -y")
	m.deploy(commits["3"]).wantExit(exitDone).wantStdout("nothing was pushed", commits["4"][:7])
	m.wantServed("shop=4")
}

func TestDeployAllEndsOnTheNewerOfOverlappingCommits(t *testing.T) {
	m := newCommitMesh(t, "shop")
	for round, order := range [][]int{{0, 1}, {1, 0}} {
		var commits []string
		for i := range 2 {
			m.change("shop", strconv.Itoa(2+2*round+i))
			commits = append(commits, m.commit())
		}
		var started []api.Operation
		for _, i := range order {
			started = append(started, reconciletest.Do(m.Mesh, api.OperationDeployAll, api.DeployAllIn{Commit: commits[i]}))
		}
		for _, op := range started {
			if op = m.awaitEnd(op.ID); op.State != api.OperationSucceeded {
				t.Fatalf("%s: state = %s (%+v), want it to succeed", op.Name(), op.State, op.Error)
			}
		}
		m.wantServed("shop=" + m.themes["shop"])
	}
	m.wantNeverMixed("shop")
}

func (m *commitMesh) awaitEnd(id int64) (op api.Operation) {
	m.t.Helper()
	reconciletest.Until(m.t, "the operation has ended", func() bool {
		op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: id, After: op.Revision})
		return op.Done()
	})
	return op
}

func TestDeployAllFailsIfTheForgeRefuses(t *testing.T) {
	m := &commitMesh{gitMesh: newGitMesh(t), themes: map[string]string{}}
	var revoked atomic.Bool
	url := m.repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		if revoked.Load() {
			w.WriteHeader(http.StatusUnauthorized)
			return nil
		}
		return w
	})
	m.change("shop", "1")
	m.commit()
	m.mustRun("repo add " + url + " --state")
	revoked.Store(true)
	m.change("shop", "2")
	commit := m.commit()
	m.deploy(commit).wantExit(exitFailed).wantStderr("cannot read commit "+commit[:12], "AuthenticationFailed")
	revoked.Store(false)
	m.deploy(commit).wantExit(exitDone)
	m.wantServed("shop=2")
}

func TestDeployAllPushesOnlyItsOwnPlan(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	other := testenv.Git(t)
	other.Write("module.json", `{"name": "blog", "artifacts": {"app": {"kind": "upstream", "reference": "`+m.host+`/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "env": {"VERSION": "1"}}]}`)
	other.Commit("Add the blog")
	m.mustRun("repo add "+other.URL(), "build blog", "assign blog --node n1", "config set blog --plain THEME=1", "push --behind -y")

	m.mustRun("config set blog --plain THEME=pending")
	m.change("shop", "2")
	m.more = `, "roles": [{"name": "reader", "actions": ["mesh:state:read"]}]`
	commit := m.commit()
	approval := func() string {
		r := m.deploy(commit, "--no-push").wantExit(exitDone).wantStdout("nothing was pushed")
		return r.stdout[strings.LastIndex(r.stdout, "deploy --all"):]
	}
	m.deploy(commit, "--no-push").wantExit(exitDone).wantStdout("reader", "in effect already", "deploy shop on n1")
	outdated := approval()
	m.mustRun("config set tools --plain EXTRA=1")
	m.run(strings.Fields(outdated)...).wantExit(exitBlocked).wantStderr("not the one that was reviewed")
	m.wantServed("blog=1 shop=1 tools=1")
	reviewed := approval()
	m.mustRun("config set blog --plain THEME=later", reviewed)
	m.wantServed("blog=1 shop=2 tools=1")

	m.themes["blog"] = "stated"
	delete(m.themes, "tools")
	commit = m.commit()
	m.run("deploy", "--all", "--commit", commit, "--prune").wantExit(exitUsage).wantStderr("apply this, with 2 removals?")
	m.deploy(commit).wantExit(exitDone).wantStderr("--prune")
	m.wantServed("blog=1/stated shop=2 tools=1")
	m.deploy(commit, "--prune").wantExit(exitDone)
	m.wantServed("blog=1/stated shop=2")
}

func TestDeployAllLeavesRollbacksAndSuspensions(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	m.change("shop", "2")
	m.deploy(m.commit()).wantExit(exitDone)
	m.mustRun("rollback shop -y", "module suspend tools")
	m.change("tools", "2")
	m.deploy(m.commit()).wantExit(exitDone).wantStderr("stays rolled back", "warning: tools does not serve")
	m.themes["shop"] = "3"
	restated := m.commit()
	for range 2 { // a second run must not pass either
		m.deploy(restated).wantExit(exitPartly).wantStdout("shop does not serve", "changes in mesh.json were not applied")
	}
	m.repo.Write("README", "unrelated")
	m.deploy(m.commit()).wantExit(exitDone).wantStderr("stays rolled back")
	m.wantServed("shop=1 tools=1")

	m.change("shop", "4")
	m.more = `, "suspended": []`
	m.deploy(m.commit()).wantExit(exitDone)
	m.wantServed("shop=4 tools=2")
	m.wantNeverMixed("shop")
	m.wantNeverMixed("tools")
}

func TestDeployAllWarnsOfARouteThatItOpens(t *testing.T) {
	m := &commitMesh{gitMesh: newGitMesh(t), themes: map[string]string{"shop": "1"}}
	m.Hold(builtResult(schema.IngressModule, "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
		manifest.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}))
	m.repo.Write("shop/module.json", `{"name": "shop", "artifacts": {"app": {"kind": "upstream", "reference": "`+m.host+`/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": "shop.example.org", "port": 80}]}]}`)
	m.more = `, "allowed-addresses": [{"target": "shop", "from": ["192.0.2.7"]}]`
	protected := m.commit()
	m.mustRun("repo add " + m.repo.URL() + " --state")
	m.deploy(protected).wantExit(exitDone)
	if got := m.container("n1", "shop").Routes[0].PasswordID; got == "" {
		t.Fatal("the route is open, want the commit's list")
	}

	m.more = `, "allowed-addresses": []`
	r := m.deploy(m.commit(), "--prune").wantExit(exitDone).wantStderr("warning: shop.example.org", "loses its list of allowed addresses")
	if output := r.stdout + r.stderr; strings.Contains(output, "keep their present protection") {
		t.Errorf("output = %q, want no note of a pending change", output)
	}
}

func TestDeployAllKeepsARenamedModuleRunning(t *testing.T) {
	m := newCommitMesh(t)
	rename := func(name string) string {
		m.writeApp("app", name, `"own-secrets": {"key": {}},`, `"KEY": "${secret.key}", "VERSION": "1"`)
		m.themes = map[string]string{name: "1"}
		return m.commit()
	}
	m.deploy(rename("billing")).wantExit(exitDone)
	renamed := rename("invoices")
	m.deploy(renamed, "--prune").wantExit(exitPartly).wantStdout("invoices does not serve")
	m.wantServed("billing=1")
	m.mustRun("events --type release.held").wantStdout("module/invoices")
	m.mustRun("module accept invoices -y")
	m.deploy(renamed, "--prune").wantExit(exitDone)
	m.wantServed("invoices=1")
}

func TestDeployAllBringsDependenciesAndNeedsANode(t *testing.T) {
	m := newCommitMesh(t)
	m.Hold(builtResult("clock", "1", func(m *schema.Manifest) { m.Provides = []schema.Provision{clockProvision} }))
	m.writeApp("shop", "shop", `"requires": [{"name": "time"}],`, `"VERSION": "1"`)
	m.more = `, "placements": [{"module": "shop", "replicas": 1, "where": {"rack": "a"}}]`
	m.deploy(m.commit()).wantExit(exitPartly).wantStdout("no node fits")
	m.mustRun("node label n1 rack=a")
	m.runUntil(func(r result) bool { return strings.Contains(r.stdout, "shop/run") }, "plan")
	m.deploy(m.commit()).wantExit(exitDone)
	if got := m.applied()["n1"].Modules; got["shop"] == "" || got["clock"] == "" {
		t.Errorf("modules of n1 = %v, want shop and clock", got)
	}
}

func TestDeployAllRepairsARefusedEnvironment(t *testing.T) {
	m := newCommitMesh(t, "shop")
	m.repo.Write("tools/module.json", `{"name": "tools", "artifacts": {"app": {"kind": "upstream", "reference": "`+m.host+`/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "ports": [{"host": 9400, "container": 80}]}]}`)
	m.repo.Run("branch", "staging", m.commit())
	environment := func(allow string) string {
		return `, "environments": [{"url": "` + m.repo.URL() + `", "name": "staging", "ref": "staging", "allow": [` + allow + `]}]`
	}
	m.more = environment("")
	m.deploy(m.commit()).wantExit(exitDone)
	m.run("build", "tools-staging").wantExit(exitFailed).wantStdout("NotAllowed")

	m.change("shop", "2")
	m.deploy(m.commit()).wantExit(exitDone)
	m.wantServed("shop=2")
	m.more = environment(`"host-ports"`)
	m.deploy(m.commit()).wantExit(exitDone)
	if got := m.moduleStatus("tools-staging"); got.State != "ok" {
		t.Errorf("tools-staging = %+v, want it built", got)
	}
}

func TestDeployAllNeedsThePermissionOfEachStep(t *testing.T) {
	m := newCommitMesh(t, "shop")
	m.change("shop", "2")
	commit := m.commit()
	needed := []string{"mesh:delivery:push", api.BuildRequest.Action, "mesh:state:read", "mesh:state:apply", "mesh:config:read", "mesh:config:write"}
	deployAs := func(name string, actions []string, flags ...string) result {
		m.mustRun("role put " + name + " mesh:delivery:read " + api.BuildWatch.Action + " " + strings.Join(actions, " "))
		return m.addOperator(name, append(flags, "--role", name)...).run("deploy", "--all", "--commit", commit, "-y")
	}
	for i, lacking := range needed {
		others := append(append([]string{}, needed[:i]...), needed[i+1:]...)
		if r := deployAs("lacks-"+strconv.Itoa(i), others); r.code == exitDone || !strings.Contains(r.stderr, lacking) {
			t.Fatalf("without %s: exit code = %d, want a refusal that names it:\n%s", lacking, r.code, r.stderr)
		}
	}
	deployAs("limited", needed, "--on", "module/shop").wantStderr("lacks permission")
	m.mustRun("push --behind -y") // a refused deploy has left no build behind
	m.wantServed("shop=1")
	deployAs("complete", needed).wantExit(exitDone)
	m.wantServed("shop=2")

	if applied := m.awaitNewest(api.KindDeployAll).Commit.Applied; applied != nil {
		t.Errorf("another operator sees the changes %+v, want none", applied)
	}
}

func TestLongDeployAllAppliesBuildVariablesFirst(t *testing.T) {
	buildKit := testenv.BuildKit(t)
	m := &commitMesh{gitMesh: newGitMeshWith(t, func(b *builder.Builder) { b.BuildKit = buildKit }), themes: map[string]string{}}
	commit := func(code, theme string) string { // the build fails unless it gets the theme of the same commit
		m.repo.Write("shop/module.json", `{"name": "shop", "build-variables": ["THEME"], "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
			"resources": [{"id": "run", "type": "container", "artifact": "app", "env": {"VERSION": "`+code+`"}}]}`)
		m.repo.Write("shop/Dockerfile", "FROM "+m.host+"/app:1\nRUN --mount=type=secret,id=THEME,env=T test \"$T\" = "+code+"\n")
		m.themes["shop"] = theme
		return m.commit()
	}
	first := commit("first", "first")
	m.mustRun("repo add " + m.repo.URL() + " --state")
	m.deploy(first).wantExit(exitDone)
	m.deploy(commit("second", "wrong")).wantExit(exitPartly)
	m.mustRun("config get shop THEME").wantStdout("first")
	m.deploy(commit("second", "second")).wantExit(exitDone)
	m.wantServed("shop=second")
	m.wantNeverMixed("shop")
}

func TestAutomaticDeployWaitsForTheApplyOfItsEntries(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	m.mustRun("repo auto " + m.repo.URL() + " deploy")
	m.change("shop", "2")
	m.writeApp("tools", "tools", "", `"VERSION": "2"`)
	m.commit()
	m.mustRun("repo refresh")
	m.awaitVersion("tools", "2")
	m.runUntil(func(r result) bool { return strings.Contains(r.stdout, "mesh apply --behind") }, "doctor")
	m.mustRun("events --type release.held").wantStdout("module/shop")
	m.wantServed("shop=1 tools=2/1")

	m.mustRun("apply --behind -y")
	m.execSQL(`UPDATE mesh.automatic_attempts SET attempted_at = attempted_at - interval '1 minute'`)
	m.awaitVersion("shop", "2")
	m.wantNeverMixed("shop")
}

// crashSQL keeps an operation from storing the step or revision in the table crash, and counts its attempts. Its earlier calls have had
// their effects by then, as if the controller had died in between.
const crashSQL = `
CREATE TABLE public.crash (at text);
CREATE SEQUENCE public.crashes;
CREATE FUNCTION public.crash() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
  IF EXISTS (SELECT FROM public.crash WHERE at IN (NEW.status->>'step', NEW.revision::text)) THEN
    RAISE 'crash %', nextval('public.crashes');
  END IF;
  RETURN NEW;
END $$;
CREATE TRIGGER crash BEFORE UPDATE ON mesh.operations FOR EACH ROW EXECUTE FUNCTION public.crash()`

// killAt kills the client and the controller at one point of a deploy, which must then finish by itself. It reports whether the deploy
// has such a point.
func (m *commitMesh) killAt(point string) (reached bool) {
	m.t.Helper()
	m.change("shop", "at-"+point)
	commit := m.commit()
	m.execSQL(`INSERT INTO public.crash SELECT $1 FROM setval('public.crashes', 1, false)`, point)
	ctx, kill := context.WithCancelCause(m.t.Context())
	defer kill(nil)
	exited := make(chan result, 1)
	go func() { exited <- m.runWithInput(ctx, "", nil, "deploy", "--all", "--commit", commit, "-y") }()
	reconciletest.Until(m.t, "the deploy has reached "+point, func() bool {
		m.must(m.Pool.QueryRow(m.t.Context(), `SELECT is_called FROM public.crashes`).Scan(&reached))
		return reached || len(exited) > 0
	})
	kill(cli.ErrTerminated)
	<-exited
	m.Stop()
	conn, err := pgx.Connect(m.t.Context(), m.Config.Database)
	m.must(err)
	_, err = conn.Exec(m.t.Context(), `DELETE FROM public.crash`)
	m.must(errors.Join(err, conn.Close(m.t.Context())))
	m.Start()
	token := m.file.Token
	m.operator = newOperator(m.t, m.Handler())
	m.file.Token = token
	m.saveContext(m.file)
	if op := m.awaitNewest(api.KindDeployAll); op.State != api.OperationSucceeded {
		m.t.Fatalf("after a crash at %s: state = %s (%+v), want it to succeed", point, op.State, op.Error)
	}
	m.wantServed("shop=at-" + point)
	return reached
}

func TestDeployAllOutlivesItsClientAndControllerAtEachStep(t *testing.T) {
	m := newCommitMesh(t, "shop")
	m.execSQL(crashSQL)
	for _, step := range []api.OperationStep{api.DeployCompare, api.DeployBuild, api.DeployApply, api.DeployPlan, api.DeployRelease} {
		if !m.killAt(string(step)) {
			t.Errorf("the deploy has no step %s", step)
		}
	}
	m.wantNeverMixed("shop")
}

func TestLongDeployAllOutlivesItsClientAndControllerAtEachWrite(t *testing.T) {
	m := newCommitMesh(t, "shop")
	m.execSQL(crashSQL)
	revision := 2
	for m.killAt(strconv.Itoa(revision)) {
		revision++
	}
	t.Logf("the deploy has %d revisions", revision-1)
	m.wantNeverMixed("shop")
}

func TestDeployAllThatLostItsClientAtAQuestionBlocksNoOther(t *testing.T) {
	m := newCommitMesh(t, "shop")
	await := func(op api.Operation) api.Operation {
		reconciletest.Until(t, "the deploy asks", func() bool {
			op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
			return op.State != api.OperationRunning
		})
		return op
	}
	m.change("shop", "2")
	op := await(reconciletest.Do(m.Mesh, api.OperationDeployAll, api.DeployAllIn{Commit: m.commit(), Review: true}))
	op = await(reconciletest.Do(m.Mesh, api.OperationConfirm, api.OperationConfirmIn{ID: op.ID, Hash: op.Commit.Proposed.Hash}))
	m.wantServed("shop=1")

	m.change("shop", "3")
	m.deploy(m.commit()).wantExit(exitDone)
	reconciletest.Do(m.Mesh, api.OperationConfirm, api.OperationConfirmIn{ID: op.ID, Hash: op.Commit.Plan.Hash})
	if op = m.awaitEnd(op.ID); op.State != api.OperationSucceeded || op.Commit.Newer == "" {
		t.Errorf("the older deploy = %+v, want it to give way", op)
	}
	m.wantServed("shop=3")

	m.change("shop", "4")
	await(reconciletest.Do(m.Mesh, api.OperationDeployAll, api.DeployAllIn{Commit: m.commit(), Review: true}))
	m.mustRun("deploy --all --cancel").wantStdout("was cancelled")
}

func TestDeployAllRefusesFlagsOfTheOtherForm(t *testing.T) {
	o := newOperator(t, http.NotFoundHandler())
	for command, want := range map[string]string{
		"deploy --all":                                     "needs --commit",
		"deploy --all shop --commit HEAD":                  "cannot be combined with a module",
		"deploy --all --commit HEAD --replicas 2":          "cannot be combined with --replicas",
		"deploy --all --commit HEAD --no-push --expect 12": "32 hex digits",
		"deploy shop --prune":                              "--prune requires --all",
	} {
		o.run(strings.Fields(command)...).wantExit(exitUsage).wantStderr(want)
	}
}
