package inspect

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// ModuleStatusOutput is the JSON output of `mesh status MODULE`.
type ModuleStatusOutput struct {
	api.ModuleReplicas
	State       string                   `json:"state"`
	Health      api.ModuleHealth         `json:"health"`
	Source      api.ModuleStatus         `json:"source"`
	Release     *api.Release             `json:"release,omitempty"` // the latest
	Deployed    *api.Version             `json:"deployed,omitempty"`
	PathRules   []api.PathRule           `json:"pathRules,omitempty"`
	Written     []api.WrittenPath        `json:"written,omitempty"`
	Processes   []api.Process            `json:"processes,omitempty"`
	Changes     operations.ModuleChanges `json:"changes,omitzero"` // the unfinished ones
	newestBuild api.Commit
}

func showModuleStatus(ctx context.Context, a *cli.App, client *apiclient.Client, name string) error {
	status, err := api.SystemStatus.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(status.Modules, func(m api.ModuleStatus) bool { return m.Module == name })
	if i < 0 {
		return launch.NoModuleError(name)
	}
	history, err := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: name, Limit: 1})
	if err != nil {
		return err
	}
	health := healthOf(status, status.Modules[i])
	out := ModuleStatusOutput{ModuleReplicas: replicasOf(status, name), State: health.State, Health: health, Source: status.Modules[i]}
	if len(history.Releases) > 0 && history.Releases[0].ID != 0 {
		out.Release = &history.Releases[0]
	}
	detail, _ := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: name}) // a narrower role shows no commit
	out.Deployed, out.newestBuild = detail.Deployed, status.Commits[out.Source.BuiltFrom]
	out.PathRules, out.Written, out.Processes = detail.PathRules, detail.Written, detail.Processes
	if out.Changes, err = operations.ListChanges(ctx, client, name, detail.HeldBy); err != nil {
		return err
	}
	return a.PrintResult(out, func() { printModuleStatus(a, out) })
}

func printModuleStatus(a *cli.App, out ModuleStatusOutput) {
	fmt.Fprintf(a.Stdout, "%s: %s, %d/%d ready\n", out.Module, out.State, out.Ready, out.Wanted)
	printExplanation(a, out.Health)
	if next := out.Health.Next; next != "" && next != "mesh status "+out.Module {
		fmt.Fprintln(a.Stdout, "  next: "+next)
	}
	if out.Stopped && out.State != api.ModuleStopped {
		fmt.Fprintln(a.Stdout, "  it is stopped; to start it: mesh start "+out.Module)
	}
	if out.Deployed != nil && out.Deployed.Commit.Hash != "" {
		fmt.Fprintln(a.Stdout, "  deployed: "+cli.DescribeCommit(out.Deployed.Commit))
	}
	if out.Source.PromotedFrom != "" {
		fmt.Fprintf(a.Stdout, "  newest build: %s from commit %s, promoted from %s\n",
			cli.ShortID(out.Source.Digest), cli.ShortCommit(out.Source.BuiltFrom, out.newestBuild), out.Source.PromotedFrom)
	} else if out.Source.Digest != "" {
		fmt.Fprintf(a.Stdout, "  newest build: %s from commit %s\n", cli.ShortID(out.Source.Digest), cli.ShortCommit(out.Source.BuiltFrom, out.newestBuild))
	}
	if slices.ContainsFunc(out.Processes, func(p api.Process) bool { return p.Count != 1 }) {
		counts := cli.Collect(out.Processes, func(p api.Process) string { return p.Name + "=" + strconv.Itoa(p.Count) })
		fmt.Fprintln(a.Stdout, "  copies on each node: "+strings.Join(counts, " "))
	}
	for _, p := range out.Sandboxes {
		fmt.Fprintf(a.Stdout, "  sandboxes of %s: %d/%d warm, %d starting, %d in use\n", p.Template, p.Warm, p.Wanted, p.Starting, p.InUse)
	}
	if out.Heal {
		fmt.Fprintln(a.Stdout, "  heal policy: on")
	}
	if out.Release != nil {
		fmt.Fprintf(a.Stdout, "  %s (%s, %s)\n", cli.FirstLine(releases.DescribeRelease(*out.Release)), views.StartedBy(*out.Release), cli.TimeAgo(out.Release.Created))
		for _, step := range api.LabelSteps(out.Release.Steps, out.Release.Kind, out.Release.Reason) {
			if step.State == api.StepRunning {
				fmt.Fprintln(a.Stdout, "    "+releases.DescribeStep(step))
			}
		}
	}
	if lines := out.Changes.Describe(); len(lines) > 0 {
		fmt.Fprintf(a.Stdout, "  unfinished changes, which mesh cancel %s stops:\n    %s\n", out.Module, strings.Join(lines, "\n    "))
	}
	views.PrintPathRules(a, "  ", out.Module, out.PathRules)
	printWrittenPaths(a, out.Written)
	fmt.Fprintln(a.Stdout)
	rows := make([][]string, len(out.Nodes))
	for i, r := range out.Nodes {
		rows[i] = []string{cli.OrDash(r.Node), r.State, cli.ShortID(r.Manifest), strconv.Itoa(r.Restarts), cli.OrDash(cli.FirstLine(r.Message))}
	}
	cli.PrintTable(a.Stdout, "no replicas; mesh deploy "+out.Module+" starts one", []string{"NODE", "STATE", "MANIFEST", "RESTARTS", "NOTE"}, rows)
}

func replicasOf(status api.Status, module string) api.ModuleReplicas {
	for _, replicas := range status.Replicas {
		if replicas.Module == module {
			return replicas
		}
	}
	return api.ModuleReplicas{Module: module, Nodes: []api.Replica{}}
}

// healthOf returns the controller's verdict on a module.
func healthOf(status api.Status, m api.ModuleStatus) api.ModuleHealth {
	if i := slices.IndexFunc(status.Health, func(h api.ModuleHealth) bool { return h.Module == m.Module }); i >= 0 {
		return status.Health[i]
	}
	return api.ModuleHealth{Module: m.Module, State: api.ModuleUnknown}
}

// healthNote returns a verdict's explanation and next command for a table.
func healthNote(health api.ModuleHealth) string {
	switch {
	case needsNoExplanation(health):
		return "-"
	case health.Next == "" || health.State == api.ModuleOK:
		return cli.OrDash(cli.ShortHashes(health.Explanation()))
	}
	return cli.ShortHashes(health.Explanation()) + "; " + health.Next
}

// needsNoExplanation reports whether a module is live, and is not kept from its newest build.
func needsNoExplanation(health api.ModuleHealth) bool {
	return health.Health == api.HealthLive && health.Next == ""
}

// printExplanation prints why a module is in its state, with the application's output if the caller may read it.
func printExplanation(a *cli.App, health api.ModuleHealth) {
	if text := health.Explanation(); !needsNoExplanation(health) && text != "" && text != health.State {
		fmt.Fprintln(a.Stdout, "  "+cli.ShortHashes(text))
	}
	if health.Problem != nil {
		cli.PrintOutput(a.Stdout, health.Problem.Fault.Output)
	}
}

func printWrittenPaths(a *cli.App, paths []api.WrittenPath) {
	if len(paths) == 0 {
		return
	}
	heading := "  data outside volumes:"
	if slices.ContainsFunc(paths, func(p api.WrittenPath) bool { return !p.Storable && !p.Startup }) {
		heading = "  data outside volumes, which no backup has:"
	}
	fmt.Fprintln(a.Stdout, heading+"\n    "+strings.Join(compose.DescribeWritten(paths), "\n    "))
}
