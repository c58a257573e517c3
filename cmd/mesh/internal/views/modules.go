package views

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PrintResources prints a table of deployed resources.
func PrintResources(a *cli.App, resources []api.DeployedResource, commits map[string]api.Commit) {
	rows := make([][]string, len(resources))
	for i, r := range resources {
		state, note := r.Phase, cmp.Or(cli.FirstLine(schema.JoinOutput(r.Message, r.Fault.Output)), r.Drift)
		if r.Unreachable {
			state, note = api.ReplicaUnreachable, "last reported as "+r.Phase
		} else if note == "" && r.Fault.Reason == schema.FaultOutOfMemory {
			note = "last exit: ran out of memory"
		} else if note == "" && r.LastExit != nil {
			note = fmt.Sprintf("last exit code %d", *r.LastExit)
		}
		commit := cli.ShortCommit(r.Commit, commits[r.Commit])
		rows[i] = []string{r.ID, r.Node, r.Type, state, cli.TimeAgoOrDash(r.Since), strconv.Itoa(r.Restarts), commit, cli.OrDash(note)}
	}
	cli.PrintTable(a.Stdout, "no containers or services", []string{"RESOURCE", "NODE", "TYPE", "STATE", "SINCE", "RESTARTS", "COMMIT", "NOTE"}, rows)
}

// PrintPathRules prints the paths outside volumes that a module keeps or discards.
func PrintPathRules(a *cli.App, indent, module string, rules []api.PathRule) {
	for _, rule := range rules {
		verb := "discards"
		if rule.Pending {
			verb = "needs a deploy to keep"
		} else if rule.Keep {
			verb = "keeps"
		}
		fmt.Fprintf(a.Stdout, "%s%s/%s %s %s\n", indent, module, rule.Container, verb, rule.Path)
	}
}

// PrintRemoval prints what the removal of a module deletes and what it keeps.
func PrintRemoval(a *cli.App, plan api.ModuleRemoval) {
	for _, item := range plan.Removed {
		fmt.Fprintln(a.Stdout, "  removes "+item)
	}
	for _, item := range plan.Kept {
		fmt.Fprintln(a.Stdout, "  keeps "+item)
	}
}

// StartedBy returns the operator who started a release, or "mesh" for an automatic one.
func StartedBy(r api.Release) string {
	if strings.HasPrefix(r.By, "extension ") {
		return "mesh"
	}
	return r.By
}

// FormatReady formats the ready and wanted replicas, such as "2/3".
func FormatReady(replicas api.ModuleReplicas) string {
	if len(replicas.Nodes) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d", replicas.Ready, replicas.Wanted)
}
