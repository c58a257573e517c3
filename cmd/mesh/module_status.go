package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// moduleStatusOutput is the JSON output of `mesh status MODULE`.
type moduleStatusOutput struct {
	api.ModuleReplicas
	State   string           `json:"state"`
	Source  api.ModuleStatus `json:"source"`
	Release *api.Release     `json:"release,omitempty"` // the latest
}

func (a *app) showModuleStatus(ctx context.Context, client *apiclient.Client, name string) error {
	status, err := api.SystemStatus.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(status.Modules, func(m api.ModuleStatus) bool { return m.Module == name })
	if i < 0 {
		return noModuleError(name)
	}
	history, err := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: name, Limit: 1})
	if err != nil {
		return explainMissingReleases(err)
	}
	state, note := moduleStateWithReplicas(status, status.Modules[i])
	out := moduleStatusOutput{ModuleReplicas: replicasOf(status, name), State: state, Source: status.Modules[i]}
	if len(history.Releases) > 0 && history.Releases[0].ID != 0 {
		out.Release = &history.Releases[0]
	}
	return a.printResult(out, func() { a.printModuleStatus(out, note) })
}

func (a *app) printModuleStatus(out moduleStatusOutput, note string) {
	fmt.Fprintf(a.stdout, "%s: %s, %d/%d ready\n", out.Module, out.State, out.Ready, out.Wanted)
	if note != "-" && out.State != stateDegraded {
		fmt.Fprintln(a.stdout, "  "+note)
	}
	if out.Source.Digest != "" {
		fmt.Fprintf(a.stdout, "  newest build: %s from commit %s\n", shortID(out.Source.Digest), shortID(out.Source.BuiltFrom))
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

// stateDegraded is the state of a module whose only problem is that too few replicas are ready.
const stateDegraded = "degraded"

// moduleStateWithReplicas is like moduleState, but also considers whether the module is stopped or lacks replicas.
func moduleStateWithReplicas(status api.Status, m api.ModuleStatus) (state, note string) {
	replicas := replicasOf(status, m.Module)
	if replicas.Stopped {
		return api.ReplicaStopped, "mesh start " + m.Module + " starts it"
	}
	// A lost node whose replica was replaced no longer affects the module.
	nodes := slices.DeleteFunc(slices.Clone(status.Nodes), func(n api.Node) bool {
		return !slices.Contains(m.Nodes, n.Name) &&
			slices.ContainsFunc(replicas.Nodes, func(r api.Replica) bool { return r.Node == n.Name && r.State == api.ReplicaUnreachable })
	})
	if state, note = moduleState(m, nodes); state == "ok" && replicas.Ready < replicas.Wanted {
		return stateDegraded, pluralize(replicas.Wanted-replicas.Ready, "replica") + " not ready; mesh status " + m.Module
	}
	return state, note
}
