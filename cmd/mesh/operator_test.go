package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// greeterPlugin returns a controller plugin that adds CLI commands and a finding in the output of `mesh
// doctor`.
func greeterPlugin() extension.Extension {
	type in struct {
		Name string `json:"name"`
	}
	type out struct {
		Said string `json:"said"`
	}
	greet := api.Call[in, out]{Group: "words", Method: "greet", Action: "mesh:greeter:greet", Kind: api.Mutation}
	return extension.Plugin("greeter", extension.Extension{
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{extension.Handle(greet, extension.Options{}, func(_ context.Context, _ *extension.MethodContext, i in) (out, error) {
				return out{"hello " + i.Name}, nil
			})}
		},
		Catalog: extension.Catalog{Actions: []string{greet.Action}},
		CLI: []api.CLICommand{
			{Name: "greet", Summary: "Greet somebody", Group: "Words", Method: "plugins/greeter/words/greet"},
			{Name: "push", Summary: "Not ours", Method: "plugins/greeter/words/greet"},
		},
		SelfCheck: func(context.Context, *extension.Context) ([]api.Finding, error) {
			return []api.Finding{{Check: "greeter.mute", Severity: extension.SeverityInfo, Message: "nobody was greeted", Fix: "mesh greet name=you"}}, nil
		},
	})
}

func TestPluginCommandsAndFindings(t *testing.T) {
	m := newMesh(t, func(c *reconcile.Config) { c.Plugins = []extension.Extension{greeterPlugin()} })
	help := m.run("help", "all").wantExit(exitDone).wantStdout("Words:", "Greet somebody", "Deploy pending changes to nodes").stdout
	if strings.Contains(help, "Not ours") {
		t.Error("a plugin command replaced a built-in command")
	}
	m.run("greet", "name=max").wantExit(exitDone).wantStdout(`"said": "hello max"`)
	m.run("greet", `{"name":"eve"}`).wantExit(exitDone).wantStdout("hello eve")
	m.run("greet", "max").wantExit(exitUsage).wantStderr("expected NAME=TEXT")
	m.run("call", "plugins/greeter/words/greet", "name=you").wantExit(exitDone).wantStdout("hello you")
	m.run("call", "nodes/list").wantExit(exitDone).wantStdout(`"nodes": []`)
	m.run("doctor").wantExit(exitDone).wantStdout("greeter.mute", "mesh greet name=you")
	m.run("grete").wantExit(exitUsage).wantStderr("did you mean mesh greet")
}

func TestOperatorRolesAndScopes(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil), builtResult("api", "1", nil))
	startFakeHost(m.Join("n1"), applySucceeds)
	path := filepath.Join(t.TempDir(), "max.json")
	m.run("operator", "add", "max", "--role", "deployer", "--on", "module/web", "--out", path).wantExit(exitDone).wantStdout("context file of max")
	m.run("operator", "add", "eve", "--role", "deployer", "--out", path).wantExit(exitFailed).wantStderr("exists")
	asMax := func(args ...string) result { t.Helper(); return m.run(append([]string{"--context", path}, args...)...) }
	asMax("assign", "web", "--node", "n1").wantExit(exitFailed).wantStderr("max lacks permission mesh:assignments:write on node/n1")
	m.run("operator", "grant", "max", "deployer", "--on", "node/n1").wantExit(exitDone).wantStdout("max is deployer on node/n1")
	asMax("assign", "web", "--node", "n1").wantExit(exitDone)
	asMax("assign", "api", "--node", "n1").wantExit(exitFailed).wantStderr("on module/api")
	asMax("operator", "ls").wantExit(exitFailed).wantStderr("mesh:iam:read")
	asMax("push", "n1", "-y").wantExit(exitDone).wantStdout("n1    1           applied") // max may not read the releases of a push
	asMax("push", "--behind", "-y").wantExit(exitFailed).wantStderr("max lacks permission mesh:delivery:read")
	m.run("operator", "ls").wantExit(exitDone).wantStdout("anna", "mesh:*:*", "deployer on module/web, deployer on node/n1")
	m.run("role", "ls").wantExit(exitDone).wantStdout("builder", "build modules")
	m.run("role", "ls", "--actions").wantExit(exitDone).wantStdout("mesh:secrets:give")
	m.run("role", "put", "auditor", "mesh:audit:read").wantExit(exitDone)
	m.run("role", "rm", "auditor", "-y").wantExit(exitDone)
	m.run("audit", "ls").wantExit(exitDone).
		wantStdout("operators/add", "operator/max role/deployer on module/web", "module/web node/n1", "FORBIDDEN", "max")
	m.run("audit", "verify").wantExit(exitDone).wantStdout("0 problems")
	m.run("operator", "token", "max", "--out", "-").wantExit(exitDone).wantStdout(`"token"`)
	asMax("status").wantExit(exitFailed).wantStderr("unknown or expired token")
	m.run("operator", "rm", "max", "-y").wantExit(exitDone).wantStdout("removed operator max")
	m.run("tenant", "suspend", "a", "--reason", "unpaid").wantExit(exitDone).wantStdout("a is suspended")
	m.run("tenant", "ls").wantExit(exitDone).wantStdout("unpaid")
	m.run("tenant", "resume", "a").wantExit(exitDone).wantStdout("a is active")
	m.run("tenant", "delete", "a", "-y").wantExit(exitDone)
}

func TestEventWebhookAndRolloutCommands(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil))
	startFakeHost(m.Join("n1"), applySucceeds)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("webhook", "add", "http://127.0.0.1:1/x", "--type", "node.*").wantExit(exitDone).wantStdout("whsec_").wantStderr("shown only once")
	m.run("push", "--behind", "--soak", "25h").wantExit(exitUsage).wantStderr("between 0 and 24h")
	m.run("push", "--behind", "--wave", "1", "--detach", "-y").wantExit(exitDone).wantStdout("is running: 0 of 1 nodes in 1 wave")
	m.waitForOutput("rollout ls", "done", "1 of 1")
	m.waitForOutput("events --type rollout.*", "rollout.started", "rollout.done")
	m.waitForOutput("webhook ls", "connection refused")
	m.run("node", "drift").wantExit(exitDone).wantStdout("every node matches its declaration")
	m.run("node", "prune", "--all").wantExit(exitUsage).wantStderr("--reason")
	m.run("node", "prune", "--all", "--reason", "full", "-y").wantExit(exitDone).wantStdout("requested a prune on 1 node")
	m.run("batch", "ls").wantExit(exitDone).wantStdout("approved", "node.prune on n1", "full")
}

// waitForOutput repeats a command until its output contains all the words.
func (m *mesh) waitForOutput(command string, words ...string) {
	m.t.Helper()
	reconciletest.Until(m.t, command, func() bool {
		output := m.run(strings.Fields(command)...).stdout
		for _, word := range words {
			if !strings.Contains(output, word) {
				return false
			}
		}
		return true
	})
}

func TestGrantAndRevokeSeveralScopes(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("site", "1", nil), builtResult("cache", "1", nil), builtResult("motd", "1", nil))
	qa := m.addOperator("qa", "--role", "viewer", "--on", "module/motd")
	run := func(line string) result { t.Helper(); return m.run(strings.Fields(line)...) }
	const both = "deployer on module/site, deployer on module/cache"

	run("operator grant qa deployer --on module/site,module/cache").wantExit(exitDone).wantStdout(both)
	qa.run("status", "site").wantExit(exitDone)
	qa.run("status", "cache").wantExit(exitDone)
	run("operator revoke qa deployer --on module/site --on module/cache").wantExit(exitDone).wantStdout(both)
	qa.run("status", "site").wantExit(exitFailed)
	run("oidc grant team deployer --on module/site --on module/cache").wantExit(exitDone).wantStdout(both)
	run("oidc revoke team deployer --on module/site,module/cache").wantExit(exitDone).wantStdout(both)

	for _, scope := range []string{"module/s*", "module/site,cache", "module/site,", "module/Site", "label/zone=*", "environment/a,b"} {
		run("operator grant qa deployer --on " + scope).wantExit(exitUsage).wantStderr("invalid scope")
	}
	_, err := api.OperatorGrant.Do(t.Context(), m, api.OperatorGrantIn{Name: "qa", Role: "viewer", Scope: "label/a=1,label/b=2"})
	if !api.HasCode(err, api.CodeInvalidInput) {
		t.Errorf("grant of a list through the API = %v, want INVALID_INPUT", err)
	}
	run("operator add eve --role admin --on ,module/site --out -").wantExit(exitUsage).wantStderr("whole mesh")
	run("operator grant qa viewer --on label/zones=a,b,planet/mars").wantExit(exitUsage).wantStderr("changed: viewer on label/zones=a,b\n")
	run("operator grant qa deployer --on module/stie").wantExit(exitDone).wantStderr("there is no module stie")
	run("operator add dev --role maintainer --out -").wantExit(exitDone).wantStderr("root on every node")

	if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.grants SET scope = 'module/a,module/b' WHERE scope = 'module/stie'`); err != nil {
		t.Fatal(err)
	}
	run("operator revoke qa deployer --on module/a,module/b").wantExit(exitDone)
	if out := run("operator ls").wantExit(exitDone).stdout; strings.Contains(out, "deployer") {
		t.Errorf("operators =\n%s\nwant no deployer", out)
	}
}
