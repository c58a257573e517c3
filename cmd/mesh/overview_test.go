package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestPsAndModuleCommands(t *testing.T) {
	t.Parallel()
	seeded := reconciletest.Seeded(t, 4, 12)
	o := newOperator(t, seeded.Handler())
	seeded.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "root", o.file.Token) })
	live, other := reconciletest.SeededModule(0), reconciletest.SeededModule(1)

	resources := decodeOutput[api.ResourceListOut](o.run("ps", live, "-o", "json")).Resources
	if len(resources) != 3 {
		t.Fatalf("resources of %s = %+v, want three replicas", live, resources)
	}
	first := resources[0]
	if ps := o.run("ps", "--node", first.Node).wantExit(exitDone); !ps.hasLine(first.ID, first.Node, first.Phase, cli.ShortID(first.Commit)) || ps.countLines(first.ID) != 1 {
		t.Errorf("ps --node %s does not list %s once:\n%s", first.Node, first.ID, ps.stdout)
	}
	o.run("ps", "typo").wantExit(exitFailed).wantStderr("typo")
	o.run("ps", "--node", "typo").wantExit(exitFailed).wantStderr("typo")
	if list := o.run("module", "ls").wantExit(exitDone); !list.hasLine(live, api.HealthLive, "3/3", cli.ShortID(first.Commit)) || list.countLines("app-") != 12 {
		t.Errorf("module ls does not list 12 modules with %s live:\n%s", live, list.stdout)
	}
	o.run("module", "ls", "--health", "fine").wantExit(exitUsage).wantStderr("problem, progressing")
	o.run("module", "show", live).wantExit(exitDone).wantStdout("3/3 ready", first.ID, cli.ShortID(first.Commit), "SETTING")
	o.run("module", "show", "typo").wantExit(exitFailed).wantStderr("typo")

	limited := &operator{t: t, context: filepath.Join(t.TempDir(), "limited.json")}
	o.run("operator", "add", "limited", "--role", "deployer", "--on", "module/"+live, "--out", limited.context).wantExit(exitDone)
	if ps := limited.run("ps").wantExit(exitDone); ps.countLines(live) != 3 || ps.countLines("app-") != 3 {
		t.Errorf("a role limited to %s sees:\n%s", live, ps.stdout)
	}
	limited.run("route", "ls").wantExit(exitDone).wantStdout(live+".example.org", "ingress nodes outside your role are not shown")
	limited.run("status").wantExit(exitDone).wantStdout("outside your role, are not shown")
	limited.run("top").wantExit(exitDone).wantStdout("visible to your role")
	for line, want := range map[string]string{
		"deploy app": live + " :4", "logs " + live + "/": first.ID + " :4", "logs " + other + "/": ":4", "logs --node " + first.Node: first.Node + " :4",
	} {
		if got := limited.complete(line); got != want {
			t.Errorf("with a limited role, mesh %s<Tab> offers %q, want %q", line, got, want)
		}
	}
}

func TestModuleListReadsEveryPage(t *testing.T) {
	t.Parallel()
	all := make([]api.ModuleSummary, api.MaxPageSize+1)
	for i := range all {
		all[i].Module = fmt.Sprint("m", i)
	}
	o := scriptedController(t, script(api.ModuleOverview, func(_ context.Context, in api.ModuleOverviewIn) (api.ModuleOverviewOut, error) {
		return api.ModuleOverviewOut{Total: len(all), Modules: all[in.Offset:min(in.Offset+in.Limit, len(all))]}, nil
	}))
	got := decodeOutput[api.ModuleOverviewOut](o.run("module", "ls", "-o", "json")).Modules
	if !slices.EqualFunc(got, all, func(a, b api.ModuleSummary) bool { return a.Module == b.Module }) {
		t.Errorf("got %d modules, want all %d in order", len(got), len(all))
	}
}
