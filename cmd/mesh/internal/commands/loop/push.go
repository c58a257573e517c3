package loop

import (
	"context"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

var planHash = regexp.MustCompile(`^[0-9a-f]{32}$`)

func pushCommand(a *cli.App) *cobra.Command {
	var behind bool
	var waves pushes.WaveOptions
	command := &cobra.Command{
		Use:   "push --behind [--wave 10%] | push NODE…",
		Short: "Deploy pending changes to nodes",
		Long: "Release every module that has changed on the nodes. The plan is shown first, and exactly that plan\n" +
			"is pushed. Each module gets a numbered release, as in a deploy: providers, a restore point, release\n" +
			"jobs, one replica that must stay ready for the soak, and then a quarter of the replicas at a time. A\n" +
			"module that fails is rolled back, the changed modules that require it are held back, and the others\n" +
			"finish. A version that was rolled back is held back unless you pass --retry. The push continues if\n" +
			"this command ends.\n\n" +
			"With --wave, nodes are updated in groups, ordered by name. The push stops if a module fails in a wave.\n\n" +
			"The result has a line for each module, and lists the nodes that need attention. A failure, or any\n" +
			"state of a node but \"applied\", exits with 4. --timeout covers all waves together.\n\n" +
			"    applied          every resource was applied, and the health checks passed\n" +
			"    rolled-back      a module failed and was restored; other modules were applied\n" +
			"    failed           a module failed and was not restored; 'mesh why' lists what remains\n" +
			"    refused          the host rejected the declaration and changed nothing\n" +
			"    superseded       a newer generation arrived before the host reported a result\n" +
			"    conflict         the plan changed after it was shown; nothing was pushed\n" +
			"    not-pushed       a module or an earlier wave failed before it reached the node\n" +
			"    pushed, waiting  there is no result yet\n\n" + cli.ExitHelp,
		Example: "  mesh push n1\n  mesh push --behind --wave 10% --detach --soak 5m",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case behind && len(args) > 0:
				return cli.UsageError("--behind cannot be combined with node names")
			case !behind && len(args) == 0:
				return cli.UsageError("specify the nodes to push to, or --behind")
			case cmd.Flags().Changed("expect") && !planHash.MatchString(waves.Expect):
				return cli.UsageError("--expect %q: expected the 32 hex digits that mesh plan prints", waves.Expect)
			}
			if _, err := waves.ResolveWaveSize(1); err != nil {
				return err
			}
			if !waves.Detach {
				var err error
				if waves.SoakSeconds, err = releases.SoakSeconds(cmd, waves.Soak); err != nil {
					return err
				}
			}
			if waves.Whole && waves.SoakSeconds != nil {
				return cli.UsageError("--whole tries no replica first, so --soak would have no effect")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				err := pushes.PlanAndPush(ctx, a, client, waves.PlanRequest(args), waves)
				return explainPushOfModule(ctx, client, args, err)
			})
		},
	}
	command.Flags().BoolVar(&behind, "behind", false, "push to every node that has pending changes (see 'mesh behind')")
	command.Flags().StringVar(&waves.Size, "wave", "",
		"update nodes in successive groups (waves) of this size, given as a count or a percentage (default: all nodes at once)")
	command.Flags().BoolVar(&waves.Detach, "detach", false,
		"return immediately and let the controller run the push in the background (see 'mesh rollout ls')")
	command.Flags().DurationVar(&waves.Soak, "soak", 0, releases.SoakHelp+"; with --detach, how long each wave must stay healthy instead")
	command.Flags().BoolVar(&waves.Retry, "retry", false, "try versions again that were rolled back")
	command.Flags().BoolVar(&waves.NoBackup, "no-backup", false, "write no restore points, so changes to data cannot be undone")
	command.Flags().BoolVar(&waves.Whole, "whole", false, "send all nodes their whole declarations at once, without trying one replica first")
	command.Flags().StringVar(&waves.Expect, "expect", "", "push only if the plan still has this hash from 'mesh plan'; otherwise exit with 5")
	return command
}

// explainPushOfModule points to mesh deploy if err reports a missing node that has the name of a module.
func explainPushOfModule(ctx context.Context, client *apiclient.Client, names []string, err error) error {
	if len(names) != 1 || !cli.HasErrorReason(err, api.ReasonUnknownNode, names[0]) {
		return err
	}
	modules, _ := launch.ListModulesByName(ctx, client) // without the list, the original error stands
	if _, found := modules[names[0]]; !found {
		return err
	}
	return &api.Error{Code: api.CodeNotFound, Message: names[0] + " is a module, and push takes nodes", Remedy: "mesh deploy " + names[0] + " deploys it"}
}
