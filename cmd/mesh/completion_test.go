package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/completion"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// complete returns what the shell is offered at the end of line, followed by cobra's directive.
func (o *operator) complete(line string) string {
	o.t.Helper()
	args := append([]string{cobra.ShellCompRequestCmd, "--timeout", testenv.Timeout.String()}, strings.Split(line, " ")...)
	return strings.Join(strings.Fields(o.run(args...).wantExit(exitDone).stdout), " ")
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	o := scriptedController(t,
		respond(api.ModuleOverview, api.ModuleOverviewOut{Total: 2, Modules: []api.ModuleSummary{{Module: "web"}, {Module: "db"}}}),
		respond(api.NodeOverview, api.NodeOverviewOut{Nodes: []api.NodeSummary{{Name: "n1"}, {Name: "n2"}}}),
		respond(api.ResourceRunning, api.ResourceRunningOut{Nodes: []api.NodeResources{
			{Resources: []api.RunningResource{{ID: "web/server"}, {ID: "web/worker"}}}, {Resources: []api.RunningResource{{ID: "web/server"}}},
		}}),
		respond(api.JobList, api.JobListOut{Jobs: []api.Job{{Module: "web", Name: "migrate"}}}))
	// The directives: 0 lets the shell offer files, 4 does not, and 6 also adds no space.
	for line, want := range map[string]string{
		"deploy ": "db web :4", "deploy w": "web :4", "deploy web ": ":4", "modules describe ": "db web :4",
		"status ": "db n1 n2 web :4", "why web ": "n1 n2 :4", "push n1 ": "n1 n2 :4", "trace d": "db :4", "builds logs ": "db web :4",
		"logs ": "db web :4", "logs web/": "web/server web/worker :4", "logs --node n1 web/s": "web/server :4", "exec web -- ": ":4",
		"run ": "db/ web/ :6", "run web/": "web/migrate :4", "job history web/": "web/migrate :4",
		"logs web --node ": "n1 n2 :4", "builds --module=w": "web :4", "registry move --to ": "n1 n2 :4", "place web --exclude n1,": "n1,n1 n1,n2 :4",
		"database use web --provider db@": "db@n1 db@n2 :4", "operator grant bob viewer --on module/w": "module/web :4",
		"route share a.example db ": "db web :4", "node invite ": ":4", "repo auto URL ": "build deploy off :4", "module check ": ":0",
		"rollback --module w": "web :4", "webhook add --format s": "standard slack ntfy smtp github gitlab gitea heartbeat :4",
	} {
		if got := o.complete(line); got != want {
			t.Errorf("mesh %s<Tab> offers %q, want %q", line, got, want)
		}
	}
}

// A placeholder that mentions a module or node in a new way needs an entry in completers.
func TestEveryModuleAndNodeArgumentIsCompleted(t *testing.T) {
	t.Parallel()
	named := regexp.MustCompile(`MODULE|NODE`)
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		s := cmdline.ParseSynopsis(cmd)
		for position := range 4 {
			for _, placeholder := range s.PlaceholdersAt(position) {
				if named.MatchString(placeholder) && completion.Completers[placeholder] == nil {
					t.Errorf("%s: no completion for %s", cmd.CommandPath(), placeholder)
				}
			}
		}
		for _, child := range cmd.Commands() {
			visit(child)
		}
	}
	visit(rootCommand(&cli.App{}))
}

func TestCompletionIsSilentWithoutAController(t *testing.T) {
	t.Parallel()
	hanging := scriptedController(t, script(api.ModuleOverview, func(ctx context.Context, _ api.ModuleOverviewIn) (out api.ModuleOverviewOut, _ error) {
		ctx, cancel := context.WithTimeout(ctx, testenv.Timeout)
		defer cancel()
		<-ctx.Done()
		return api.ModuleOverviewOut{Total: 1, Modules: []api.ModuleSummary{{Module: "too-late"}}}, nil
	}))
	stopped := scriptedController(t)
	stopped.file.URL = fmt.Sprintf("https://127.0.0.1:%d", testenv.FreePort(t))
	stopped.saveContext(stopped.file)
	for name, o := range map[string]*operator{"hanging": hanging, "stopped": stopped, "no context file": {t: t, context: t.TempDir() + "/none"}} {
		r := o.run(cobra.ShellCompRequestCmd, "deploy", "").wantExit(exitDone)
		if r.stdout != ":4\n" || strings.Count(r.stderr, "\n") != 1 { // cobra always logs the directive, which the shell discards
			t.Errorf("%s: stdout = %q, stderr = %q; want no names and no error", name, r.stdout, r.stderr)
		}
	}
}

func FuzzParseSynopsis(f *testing.F) {
	f.Add("x [NODE…] | x -f FILE [--to A | --b] ] [ -")
	f.Fuzz(func(t *testing.T, use string) {
		s := cmdline.ParseSynopsis(&cobra.Command{Use: use})
		for _, placeholder := range s.PlaceholdersAt(1) {
			if strings.ContainsAny(placeholder, "| ") {
				t.Errorf("Use %q has the placeholder %q, want a single word", use, placeholder)
			}
		}
	})
}
