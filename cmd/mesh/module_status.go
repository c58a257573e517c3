package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// moduleStatusOutput is the JSON output of `mesh status MODULE`.
type moduleStatusOutput struct {
	api.ModuleReplicas
	State       string            `json:"state"`
	Health      api.ModuleHealth  `json:"health"`
	Source      api.ModuleStatus  `json:"source"`
	Release     *api.Release      `json:"release,omitempty"` // the latest
	Deployed    *api.Version      `json:"deployed,omitempty"`
	PathRules   []api.PathRule    `json:"pathRules,omitempty"`
	Written     []api.WrittenPath `json:"written,omitempty"`
	Processes   []api.Process     `json:"processes,omitempty"`
	Changes     moduleChanges     `json:"changes,omitzero"` // the unfinished ones
	newestBuild api.Commit
}

func (a *app) showModuleStatus(ctx context.Context, client *apiclient.Client, name string) error {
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
		return explainMissingReleases(err)
	}
	health := healthOf(status, status.Modules[i])
	out := moduleStatusOutput{ModuleReplicas: replicasOf(status, name), State: health.State, Health: health, Source: status.Modules[i]}
	if len(history.Releases) > 0 && history.Releases[0].ID != 0 {
		out.Release = &history.Releases[0]
	}
	detail, _ := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: name}) // an older controller or a narrower role shows no commit
	out.Deployed, out.newestBuild = detail.Deployed, status.Commits[out.Source.BuiltFrom]
	out.PathRules, out.Written, out.Processes = detail.PathRules, detail.Written, detail.Processes
	if out.Changes, err = listChanges(ctx, client, name, detail.HeldBy); err != nil {
		return err
	}
	return a.printResult(out, func() { a.printModuleStatus(out) })
}

func (a *app) printModuleStatus(out moduleStatusOutput) {
	fmt.Fprintf(a.stdout, "%s: %s, %d/%d ready\n", out.Module, out.State, out.Ready, out.Wanted)
	a.printExplanation(out.Health)
	if next := out.Health.Next; next != "" && next != "mesh status "+out.Module {
		fmt.Fprintln(a.stdout, "  next: "+next)
	}
	if out.Stopped && out.State != api.ModuleStopped {
		fmt.Fprintln(a.stdout, "  it is stopped; to start it: mesh start "+out.Module)
	}
	if out.Deployed != nil && out.Deployed.Commit.Hash != "" {
		fmt.Fprintln(a.stdout, "  deployed: "+describeCommit(out.Deployed.Commit))
	}
	if out.Source.PromotedFrom != "" {
		fmt.Fprintf(a.stdout, "  newest build: %s from commit %s, promoted from %s\n",
			shortID(out.Source.Digest), shortCommit(out.Source.BuiltFrom, out.newestBuild), out.Source.PromotedFrom)
	} else if out.Source.Digest != "" {
		fmt.Fprintf(a.stdout, "  newest build: %s from commit %s\n", shortID(out.Source.Digest), shortCommit(out.Source.BuiltFrom, out.newestBuild))
	}
	if slices.ContainsFunc(out.Processes, func(p api.Process) bool { return p.Count != 1 }) {
		counts := collect(out.Processes, func(p api.Process) string { return p.Name + "=" + strconv.Itoa(p.Count) })
		fmt.Fprintln(a.stdout, "  copies on each node: "+strings.Join(counts, " "))
	}
	for _, p := range out.Sandboxes {
		fmt.Fprintf(a.stdout, "  sandboxes of %s: %d/%d warm, %d starting, %d in use\n", p.Template, p.Warm, p.Wanted, p.Starting, p.InUse)
	}
	if out.Heal {
		fmt.Fprintln(a.stdout, "  heal policy: on")
	}
	if out.Release != nil {
		fmt.Fprintf(a.stdout, "  %s (%s, %s)\n", firstLine(describeRelease(*out.Release)), startedBy(*out.Release), timeAgo(out.Release.Created))
		for _, step := range api.LabelSteps(out.Release.Steps, out.Release.Kind, out.Release.Reason) {
			if step.State == api.StepRunning {
				fmt.Fprintln(a.stdout, "    "+describeStep(step))
			}
		}
	}
	if lines := out.Changes.describe(); len(lines) > 0 {
		fmt.Fprintf(a.stdout, "  unfinished changes, which mesh cancel %s stops:\n    %s\n", out.Module, strings.Join(lines, "\n    "))
	}
	a.printPathRules("  ", out.Module, out.PathRules)
	a.printWrittenPaths(out.Written)
	fmt.Fprintln(a.stdout)
	rows := make([][]string, len(out.Nodes))
	for i, r := range out.Nodes {
		rows[i] = []string{orDash(r.Node), r.State, shortID(r.Manifest), strconv.Itoa(r.Restarts), orDash(firstLine(r.Message))}
	}
	printTable(a.stdout, "no replicas; mesh deploy "+out.Module+" starts one", []string{"NODE", "STATE", "MANIFEST", "RESTARTS", "NOTE"}, rows)
}

func replicasOf(status api.Status, module string) api.ModuleReplicas {
	for _, replicas := range status.Replicas {
		if replicas.Module == module {
			return replicas
		}
	}
	return api.ModuleReplicas{Module: module, Nodes: []api.Replica{}}
}

func formatReady(replicas api.ModuleReplicas) string {
	if len(replicas.Nodes) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d", replicas.Ready, replicas.Wanted)
}

// healthOf returns the controller's verdict on a module.
func healthOf(status api.Status, m api.ModuleStatus) api.ModuleHealth {
	if i := slices.IndexFunc(status.Health, func(h api.ModuleHealth) bool { return h.Module == m.Module }); i >= 0 {
		return status.Health[i]
	}
	return inferHealth(status, m)
}

// healthNote returns a verdict's explanation and next command for a table.
func healthNote(health api.ModuleHealth) string {
	switch {
	case needsNoExplanation(health):
		return "-"
	case health.Next == "" || health.State == api.ModuleOK:
		return orDash(shortHashes(health.Explanation()))
	}
	return shortHashes(health.Explanation()) + "; " + health.Next
}

// needsNoExplanation reports whether a module is live, and is not kept from its newest build.
func needsNoExplanation(health api.ModuleHealth) bool {
	return health.Health == api.HealthLive && health.Next == ""
}

// printExplanation prints why a module is in its state, with the application's output if the caller may read it.
func (a *app) printExplanation(health api.ModuleHealth) {
	if text := health.Explanation(); !needsNoExplanation(health) && text != "" && text != health.State {
		fmt.Fprintln(a.stdout, "  "+shortHashes(text))
	}
	if health.Problem != nil {
		printOutput(a.stdout, health.Problem.Fault.Output)
	}
}

// printOutput prints an application's output, indented and marked.
func printOutput(w io.Writer, output string) {
	for line := range strings.Lines(output) {
		fmt.Fprintln(w, "    | "+strings.TrimSuffix(line, "\n"))
	}
}
