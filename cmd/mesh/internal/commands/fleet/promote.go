package fleet

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// promotion is the JSON output of `mesh promote`.
type promotion struct {
	Module string   `json:"module"`
	Digest string   `json:"digest"`
	From   []string `json:"from"` // nodes that already run the manifest
	To     []string `json:"to"`   // nodes now pinned to the manifest
}

func promoteCommand(a *cli.App) *cobra.Command {
	var from, to string
	var options deploys.DeployOptions
	command := &cobra.Command{
		Use:   "promote MODULE --from ENVIRONMENT|LABEL=VALUE [--to LABEL=VALUE]",
		Short: "Release what an environment runs to production, or pin nodes to what others run",
		Long: "Release the commit and artifacts that an environment runs, without a build. Config, secrets and data\n" +
			"stay production's. The command shows the commit, and whether production's ref contains it, and asks.\n" +
			"It then continues like 'mesh deploy'. The promotion lasts until that ref next changes the module.\n" +
			"A preview is refused, and so are build variables that differ.\n\n" +
			"With labels, find the module version that runs on the source nodes (--from), and pin the target nodes\n" +
			"(--to) to that version. All source nodes must run the same manifest and be healthy. The change takes\n" +
			"effect at the next push.",
		Example: "  mesh promote shop --from staging\n  mesh promote shop --from stage=test --to stage=prod",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if from == "" {
				return cli.UsageError("--from: expected an environment, or LABEL=VALUE")
			}
			if !strings.Contains(from, "=") && to == "" {
				options.Request.Module = args[0]
				options.Request.From = from
				options.Command = deploys.RepeatCommand(cmd, args[0])
				var err error
				if options.Request.SoakSeconds, err = releases.SoakSeconds(cmd, options.Soak); err != nil {
					return err
				}
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return deploys.Deploy(ctx, a, client, options)
				})
			}
			if options.Request.Retry || options.Request.UpdateImages || cmd.Flags().Changed("soak") {
				return cli.UsageError("--retry, --soak and --update-images apply only to an environment")
			}
			for flag, label := range map[string]string{"--from": from, "--to": to} {
				if key, value, _ := strings.Cut(label, "="); key == "" || value == "" {
					return cli.UsageError("%s: expected LABEL=VALUE", flag)
				}
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return promoteNodes(ctx, a, client, api.PromoteNodesIn{Module: args[0], From: from, To: to})
			})
		},
	}
	command.Flags().StringVar(&from, "from", "", "environment that runs the version to promote, or the label of the nodes that do, as LABEL=VALUE (required)")
	command.Flags().StringVar(&to, "to", "", "label of the nodes that should get the promoted version, as LABEL=VALUE (required with a label in --from)")
	command.Flags().BoolVar(&options.Request.Retry, "retry", false, "try again although the same version failed to deploy before")
	command.Flags().DurationVar(&options.Soak, "soak", 0, releases.SoakHelp)
	command.Flags().BoolVar(&options.Request.UpdateImages, "update-images", false, "also take the environment's version of images that move only on request")
	return command
}

func promoteNodes(ctx context.Context, a *cli.App, client *apiclient.Client, in api.PromoteNodesIn) error {
	plan, err := api.AssignmentPromotePreview.Do(ctx, client, in)
	if err != nil {
		return err
	}
	targets := slices.Sorted(maps.Keys(plan.To))
	err = a.ConfirmPlan(ctx, func() {
		fmt.Fprintf(a.Stdout, "%s %s, which runs on %s\n", in.Module, cli.ShortID(plan.Digest), strings.Join(plan.From, ", "))
		for _, node := range targets {
			fmt.Fprintf(a.Stdout, "  %s: %s -> %s\n", node, cli.ShortID(plan.To[node]), cli.ShortID(plan.Digest))
		}
	}, "pin these nodes?")
	if err != nil {
		return err
	}
	in.Hash = plan.Hash
	done, err := api.AssignmentPromote.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(promotion{Module: in.Module, Digest: done.Digest, From: done.From, To: targets}, func() {
		fmt.Fprintf(a.Stdout, "%s is pinned on %s; %s deploys it\n", in.Module, strings.Join(targets, ", "), hint.ReleaseBuild(in.Module))
		if len(done.Behind) > 0 {
			fmt.Fprintf(a.Stdout, "that also updates %s on %s; mesh push %s does not, but includes other modules' pending changes\n",
				in.Module, strings.Join(done.Behind, ", "), strings.Join(targets, " "))
		}
	})
}
