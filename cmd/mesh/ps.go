package main

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) psCommand() *cobra.Command {
	var in api.ResourceListIn
	cmd := &cobra.Command{
		Use:     "ps [MODULE] [--node NODE] [--all]",
		Short:   "List containers and services, as their nodes last reported them",
		Example: "  mesh ps\n  mesh ps shop --node n1",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				in.Module = args[0]
			}
			err := callAndPrint(a, cmd, api.ResourceList, in, func(out api.ResourceListOut) {
				if out.Stopped {
					fmt.Fprintf(a.stdout, "%s is stopped; mesh start %[1]s starts it\n", in.Module)
				}
				if !out.Stopped || len(out.Resources) > 0 {
					a.printResources(out.Resources, out.Commits)
				}
			})
			if isMissingMethod(err, api.ResourceList) {
				return controllerTooOldError("mesh ps", "mesh node show NODE lists the resources of one node")
			}
			return err
		},
	}
	addSingleNodeFlag(cmd, &in.Node, "list only the resources on this node")
	cmd.Flags().BoolVarP(&in.All, "all", "a", false, "include the other types of resource, such as files and directories")
	return cmd
}

func (a *app) printResources(resources []api.DeployedResource, commits map[string]api.Commit) {
	rows := make([][]string, len(resources))
	for i, r := range resources {
		state, note := r.Phase, cmp.Or(firstLine(schema.JoinOutput(r.Message, r.Fault.Output)), r.Drift)
		if r.Unreachable {
			state, note = api.ReplicaUnreachable, "last reported as "+r.Phase
		} else if note == "" && r.Fault.Reason == schema.FaultOutOfMemory {
			note = "last exit: ran out of memory"
		} else if note == "" && r.LastExit != nil {
			note = fmt.Sprintf("last exit code %d", *r.LastExit)
		}
		commit := shortCommit(r.Commit, commits[r.Commit])
		rows[i] = []string{r.ID, r.Node, r.Type, state, timeAgoOrDash(r.Since), strconv.Itoa(r.Restarts), commit, orDash(note)}
	}
	printTable(a.stdout, "no containers or services", []string{"RESOURCE", "NODE", "TYPE", "STATE", "SINCE", "RESTARTS", "COMMIT", "NOTE"}, rows)
}
