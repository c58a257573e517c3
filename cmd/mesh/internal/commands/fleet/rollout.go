package fleet

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func rolloutCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "rollout", Short: "Manage the background rollouts started by 'mesh push --detach'"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List rollouts, newest first",
		Example: "  mesh rollout ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RolloutList, api.None{}, func(out api.RolloutListOut) {
				rows := [][]string{}
				for _, r := range out.Rollouts {
					rows = append(rows, []string{r.ID, r.State, pushes.FormatRolloutProgress(r), r.By, cli.TimeAgo(r.Created), cli.OrDash(explainRolloutState(r))})
				}
				cli.PrintTable(a.Stdout, "no rollouts", []string{"ROLLOUT", "STATE", "APPLIED", "BY", "STARTED", "NOTE"}, rows)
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
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return resumeRollout(ctx, a, client, args[0])
			})
		},
	}
	root.AddCommand(list, resume,
		rolloutActionCommand(a, "pause", "Pause a rollout before it pushes to its next group of nodes", api.RolloutPause),
		rolloutActionCommand(a, "cancel", "Cancel a rollout without undoing its completed pushes", api.RolloutCancel))
	return root
}

func rolloutActionCommand(a *cli.App, verb, short string, call api.Call[api.RolloutRef, api.Rollout]) *cobra.Command {
	return &cobra.Command{
		Use:     verb + " ROLLOUT",
		Short:   short,
		Example: "  mesh rollout " + verb + " k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, call, api.RolloutRef{ID: args[0]}, func(r api.Rollout) { pushes.PrintRollout(a, r) })
		},
	}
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

func resumeRollout(ctx context.Context, a *cli.App, client *apiclient.Client, id string) error {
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
		if err := a.ConfirmPlan(ctx, func() { planview.PrintPlan(a, plan) }, "resume with this plan?"); err != nil {
			return err
		}
		in.Plans = pushes.PlanHashesByNode(plan.Nodes)
	}
	resumed, err := api.RolloutResume.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(resumed, func() { pushes.PrintRollout(a, resumed) })
}
