package main

import (
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
)

func rootWithAliases() *cobra.Command {
	root := rootCommand(&cli.App{})
	addAliases(root)
	return root
}

func TestGuessedCommandsWork(t *testing.T) {
	t.Parallel()
	for guess, want := range map[string]string{
		"deploy web": "deploy", "ps": "ps", "scale web 2": "scale", "top": "top", "stats": "top", "nodes": "node", "run web/job": "run",
		"stop web": "stop", "env": "env", "diff": "plan", "history web": "history", "port-forward web 80": "port-forward",
		"module ls": "module ls", "module show web": "module show", "node list": "node ls", "secret set web key": "secret give",
		"exec -it web -- sh": "exec", "logs --previous web": "logs", "plan web": "plan", "rollback web": "rollback", "status web": "status",
		"modules describe web": "module show", "repos remove URL": "repo rm", "repo secrets delete URL key": "repo secret rm",
		"tenant rm a": "tenant delete", "batches list": "batch ls", "registries list": "registry ls", "builds log web": "builds logs",
		"apps": "module", "apps list": "module ls", "app show web": "module show", "releases web": "history",
		"destroy web": "rm", "remove web": "rm", "secrets unset web key": "secret rm", "secrets list": "secret ls", "certs list": "cert ls",
		"volumes list": "volume ls", "logs --tail 5 web": "logs", "config rm web A": "config unset",
		"nodes rm n1": "node forget", "database rm web": "database drop", "backup delete web": "backup erase", "pool rm a": "pool archive",
		"reservation rm a": "reservation release", "network deny 192.0.2.7": "network disallow", "env disallow a claims": "env deny",
	} {
		cmd, rest, err := rootWithAliases().Find(strings.Fields(guess))
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil || cmd.CommandPath() != "mesh "+want {
			t.Errorf("mesh %s runs %s (%v), want mesh %s", guess, cmd.CommandPath(), err, want)
		}
	}
}

func TestGuessedCommandsGetTheRightHint(t *testing.T) {
	t.Parallel()
	o := scriptedController(t,
		script(api.DeliveryPlan, func(context.Context, api.PlanIn) (api.PlanOut, error) { return api.PlanOut{}, api.NoNode("web") }),
		respond(api.ModuleList, api.ModuleListOut{Modules: []api.ModuleStatus{{Module: "web"}}}))
	for guess, want := range map[string]string{
		"get pods": "mesh module ls lists", "ls": "mesh module ls lists", "describe web": "mesh module show MODULE", "shell web": "mesh exec -it",
		"init": "mesh module init", "drain n1 --reason x": "did you mean mesh node drain?", "restore": "mesh-genesis restore",
		"unplace web": "mesh place MODULE --replicas 0", "rollout status web": "mesh status MODULE", "rollout undo web": "mesh rollback MODULE",
		"build web --push": "mesh deploy MODULE", "push web": "mesh deploy web",
		"plugin rm a": "mesh-genesis plugin rm", "builds ls": "mesh builds lists", "builds shwo web": "did you mean mesh builds show?",
		"deploy web --dry-run": "without -y", "psuh": "did you mean mesh push?", "statuz": "did you mean mesh status?",
		"rollbcak": "did you mean mesh rollback?", "tail": "mesh logs MODULE -f", "frobnicate": "mesh help all",
	} {
		r := o.run(strings.Fields(guess)...)
		if r.code == exitDone || strings.Count(r.stderr, "hint: ") != 1 || !strings.Contains(r.stderr, "hint: "+want) {
			t.Errorf("mesh %s: exit code %d and %q, want a failure with the one hint %q", guess, r.code, r.stderr, want)
		}
	}
}

func TestCommandsOfOtherToolsGetTheRightHint(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for guess, want := range map[string]string{
		"apps:create shop": "mesh launch", "ps:scale shop=1": "did you mean mesh scale?", "secrets:set shop": "did you mean mesh secret give?",
		"pg:psql shop": "mesh database ls", "app logs shop": "did you mean mesh logs?", "open shop": "mesh route ls", "whoami": "Mesh has no such",
		"psql": "mesh database ls lists the databases, and mesh database shell", "details": "mesh status", "redeploy shop": "did you mean mesh deploy?",
		"logs -a shop": "name the module as an argument", "logs -n 5 shop": "mesh logs MODULE --tail N", "env set shop a=b": "mesh env manages",
		"run shop -- ls": "did you mean mesh exec shop -- ls?", "exec shop ls": "did you mean mesh exec shop -- ls?",
		"scale count 1 shop": "did you mean mesh scale shop 1?", "scale web=1": "usage: mesh scale MODULE",
		"rollback shop 3": "name the target with --to: mesh rollback shop --to v3", "config:set shop a=abcdef123": "did you mean mesh config set?",
		"config shop": "for a module of that name, run mesh config ls shop", "domains shop": "for a module of that name, run mesh domain ls shop",
		"maintenance on": "mesh stop MODULE", "maintenance:on": "mesh stop MODULE", "app maintenance": "mesh stop MODULE",
		"rename shop store": "a module's data is stored", "apps:rename store": "a module's data is stored",
		"job add": "declare the job in module.json", "backup download": "mesh backup --help",
		"login": "mesh dashboard", "ssh console shop": "mesh exec -it", "inspect shop": "mesh module show", "up": "mesh deploy MODULE",
		"secrets set shop api-key=abcdef123": "pass the value on standard input", "secrets set shop a=1 b=abcdef123": "pass the value",
	} {
		r := o.run(strings.Fields(guess)...)
		if r.code != exitUsage || !strings.Contains(r.stderr, "hint: "+want) || strings.Contains(r.stderr, "abcdef123") {
			t.Errorf("mesh %s: exit code %d and %q, want a usage error with the hint %q and no secret", guess, r.code, r.stderr, want)
		}
	}
}

func TestEveryListAndRemoveCommandHasItsAliases(t *testing.T) {
	t.Parallel()
	var visit func(*cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			for _, alias := range map[string][]string{"ls": {"list"}, "rm": {"remove", "delete"}}[cmd.Name()] {
				if cmdline.FindSubcommand(parent, alias) != cmd {
					t.Errorf("%s has no alias %s", cmd.CommandPath(), alias)
				}
			}
			visit(cmd)
		}
	}
	visit(rootWithAliases())
}

func TestBarePluralLists(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.NodeList, api.NodeListOut{Nodes: []api.Node{{Name: "n1"}}}))
	if out := decodeOutput[api.NodeListOut](o.run("nodes", "-o", "json").wantExit(exitDone)); len(out.Nodes) != 1 {
		t.Errorf("nodes = %+v, want n1", out.Nodes)
	}
	o.run("node").wantExit(exitDone).wantStdout("Available Commands")
	o.run("repo", "secrets").wantExit(exitUsage).wantStderr("usage: mesh repo secret ls URL")
}

func TestAliasesDoNotHidePluginCommands(t *testing.T) {
	t.Parallel()
	echo := api.Call[map[string]string, map[string]string]{Group: "plugins/acme/words", Method: "echo"}
	o := scriptedController(t,
		script(api.SystemCommands, func(context.Context, api.None) (out api.CLICommands, _ error) {
			for _, name := range []string{"nodes", "diff", "shell"} {
				out.Commands = append(out.Commands, api.CLICommand{Name: name, Method: "plugins/acme/words/echo"})
			}
			return out, nil
		}),
		respond(echo, map[string]string{"from": "the plugin"}))
	for _, name := range []string{"nodes", "diff", "shell"} {
		o.run(name).wantExit(exitDone).wantStdout("the plugin")
	}
}

func TestConfirmFlagMustRepeatTheName(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.BackupErase, api.BackupEraseOut{}), respond(api.EnvironmentRemove, api.None{}))
	for _, command := range []string{"env rm shop", "backup erase shop"} {
		for flags, want := range map[string]int{"": exitUsage, "--confirm blog -y": exitUsage, "--confirm=": exitUsage, "--confirm shop": exitDone} {
			o.run(strings.Fields(command + " " + flags)...).wantExit(want)
		}
	}
}

func TestSecretListSelectsModule(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.SecretList, api.SecretListOut{Secrets: []api.SecretInfo{{Module: "shop"}, {Module: "blog"}}}))
	if got := decodeOutput[api.SecretListOut](o.run("secret", "ls", "blog", "-o", "json")).Secrets; len(got) != 1 || got[0].Module != "blog" {
		t.Errorf("secrets = %+v, want that of blog", got)
	}
	o.run("secret", "ls", "wiki").wantExit(exitDone).wantStdout("no secrets of wiki")
}

func TestListsSelectAModule(t *testing.T) {
	t.Parallel()
	o := scriptedController(t,
		script(api.BuildList, func(_ context.Context, in api.BuildListIn) (api.BuildListOut, error) {
			return api.BuildListOut{Builds: []api.Build{{Module: in.Module}}}, nil
		}),
		script(api.EventList, func(_ context.Context, in api.EventListIn) (api.EventListOut, error) {
			return api.EventListOut{Events: []api.Event{{Subject: in.Module}}}, nil
		}),
		respond(api.RouteList, api.RouteListOut{
			Routes:      []api.Route{{Module: "shop"}, {Module: "blog"}},
			SharedHosts: []api.SharedHost{{Modules: []string{"blog", "wiki"}}},
			Passwords:   []api.RoutePassword{{Target: "blog"}},
		}),
		respond(api.DatabaseList, api.DatabaseListOut{
			Databases:  []api.Database{{Module: "shop", Users: []string{"worker@n1"}}, {Module: "blog"}},
			Superseded: []api.Database{{Module: "blog"}},
		}))
	for _, command := range []string{"builds shop", "builds --module shop", "events shop", "route ls shop", "database ls shop", "database ls worker"} {
		for _, format := range []string{"table", "json"} {
			r := o.run(strings.Fields(command + " -o " + format)...).wantExit(exitDone).wantStdout("shop")
			if strings.Contains(r.stdout, "blog") {
				t.Errorf("%s lists blog:\n%s", r.command, r.stdout)
			}
		}
	}
	o.run("builds", "shop", "--module", "blog").wantExit(exitUsage)
	o.run("events", "node.*").wantExit(exitUsage).wantStderr("--type")
}

func TestUntilAndToExcludeEachOther(t *testing.T) {
	t.Parallel()
	scriptedController(t).run("deploy", "shop", "--until", "1h", "--to", "2h").wantExit(exitUsage).wantStderr("pass only one")
}

func TestOutputFileNamedLikeAFormatIsRefused(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.NodeList, api.NodeListOut{}))
	o.run("export", "-o", "json").wantExit(exitUsage).wantStderr("-o names a file", "-o ./json")
	if got := o.run("node", "ls", "-o", "json").wantExit(exitDone).stderr; got != "" {
		t.Errorf("stderr with a format = %q, want none", got)
	}
}
