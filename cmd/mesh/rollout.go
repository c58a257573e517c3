package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) rolloutCommand() *cobra.Command {
	root := &cobra.Command{Use: "rollout", Short: "Manage the background rollouts started by 'mesh push --detach'"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List rollouts, newest first",
		Example: "  mesh rollout ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.RolloutList, api.None{}, func(out api.RolloutListOut) {
				rows := [][]string{}
				for _, r := range out.Rollouts {
					rows = append(rows, []string{r.ID, r.State, formatRolloutProgress(r), r.By, timeAgo(r.Created), orDash(explainRolloutState(r))})
				}
				printTable(a.stdout, "no rollouts", []string{"ROLLOUT", "STATE", "APPLIED", "BY", "STARTED", "NOTE"}, rows)
			})
		},
	}
	resume := &cobra.Command{
		Use:   "resume ROLLOUT",
		Short: "Resume a paused rollout, after recomputing the changes for its remaining nodes",
		Long: "Resume a paused rollout, after recomputing the changes for its remaining nodes.\n\n" +
			"Versions that were rolled back are tried again, as with 'mesh push --retry'.",
		Example: "  mesh rollout resume k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return a.resumeRollout(ctx, client, args[0])
			})
		},
	}
	root.AddCommand(list, resume,
		a.rolloutActionCommand("pause", "Pause a rollout before it pushes to its next group of nodes", api.RolloutPause),
		a.rolloutActionCommand("cancel", "Cancel a rollout without undoing its completed pushes", api.RolloutCancel))
	return root
}

func (a *app) rolloutActionCommand(verb, short string, call api.Call[api.RolloutRef, api.Rollout]) *cobra.Command {
	return &cobra.Command{
		Use:     verb + " ROLLOUT",
		Short:   short,
		Example: "  mesh rollout " + verb + " k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, call, api.RolloutRef{ID: args[0]}, a.printRollout)
		},
	}
}

func formatRolloutProgress(r api.Rollout) string {
	applied := 0
	for _, node := range r.Nodes {
		if node.State == api.NodeApplied {
			applied++
		}
	}
	return fmt.Sprintf("%d of %d", applied, len(r.Nodes))
}

// explainRolloutState explains why a rollout is paused or what it is waiting for.
func explainRolloutState(r api.Rollout) string {
	if r.Message != "" || r.State != api.RolloutRunning {
		return r.Message
	}
	var pending []string
	for _, node := range r.Nodes {
		if node.State == api.NodePushed {
			pending = append(pending, node.Node)
		}
	}
	if pending == nil {
		return "waiting for the soak period to end"
	}
	return "waiting for " + strings.Join(pending, ", ")
}

// pendingRolloutsByNode finds the nodes that are still waiting to be updated by a running or paused rollout.
// It maps each node's name to the rollout's ID.
func (a *app) pendingRolloutsByNode(ctx context.Context, client *apiclient.Client) map[string]string {
	nodes := map[string]string{}
	all, err := api.RolloutList.Do(ctx, client, api.None{})
	if err != nil {
		return nodes // ignore the error: an operator without permission to list rollouts must still be able to push
	}
	for _, r := range all.Rollouts {
		for _, node := range r.Nodes {
			if node.State != api.NodeApplied && (r.State == api.RolloutRunning || r.State == api.RolloutPaused) {
				nodes[node.Node] = r.ID
			}
		}
	}
	return nodes
}

func (a *app) printRollout(r api.Rollout) {
	waves := 0
	for _, node := range r.Nodes {
		waves = max(waves, node.Wave)
	}
	fmt.Fprintf(a.stdout, "rollout %s is %s: %s nodes in %s\n", r.ID, r.State, formatRolloutProgress(r), pluralize(waves, "wave"))
	if r.State == api.RolloutRunning {
		fmt.Fprintln(a.stderr, "the rollout continues in the background; follow it with mesh rollout ls or mesh events -f")
	}
}

// startRollout asks the controller to roll out the confirmed plan.
func (a *app) startRollout(ctx context.Context, client *apiclient.Client, push api.PushIn, soak time.Duration) error {
	in := api.RolloutStartIn{
		Plans: push.Plans, Wave: push.Wave, Soak: int(soak / time.Second), Retry: push.Retry, First: push.First, Whole: push.Whole, NoBackup: push.NoBackup,
	}
	started, err := api.RolloutStart.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.printResult(started, func() { a.printRollout(started) })
}

func (a *app) resumeRollout(ctx context.Context, client *apiclient.Client, id string) error {
	all, err := api.RolloutList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	in := api.RolloutResumeIn{ID: id}
	for _, r := range all.Rollouts {
		var rest []string
		for _, node := range r.Nodes {
			if node.State != api.NodeApplied {
				rest = append(rest, node.Node)
			}
		}
		if r.ID != id || len(rest) == 0 {
			continue
		}
		plan, _, err := api.PlanWithRetry(ctx, client, rest...)
		if err != nil {
			return err
		}
		if err := a.confirmPlan(ctx, func() { a.printPlan(plan) }, "resume with this plan?"); err != nil {
			return err
		}
		in.Plans = planHashesByNode(plan.Nodes)
	}
	resumed, err := api.RolloutResume.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.printResult(resumed, func() { a.printRollout(resumed) })
}

func planHashesByNode(nodes []api.NodePlan) map[string]string {
	plans := map[string]string{}
	for _, node := range nodes {
		plans[node.Node] = node.Hash
	}
	return plans
}
