package change

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func rollbackCommand(a *cli.App) *cobra.Command {
	var to string
	var keepConfig bool
	var module cmdline.ModuleFlag
	command := &cobra.Command{
		Use:   "rollback MODULE [--to VERSION] | rollback NODE [--to GENERATION]",
		Short: "Roll a module back to an earlier release, or a node to an earlier push",
		Long: "Return a module to the manifest, settings and config of an earlier release, one replica at a time.\n" +
			"Release jobs, such as migrations, are neither undone nor run again. Pending changes to the config\n" +
			"and settings stay pending. A release in progress is rolled back once its running job has ended.\n\n" +
			"Or restore the modules, manifests, settings and bindings of a node's earlier generation. Secrets\n" +
			"keep their current values. The plan is shown first, and exactly that plan is pushed as a new\n" +
			"generation. A rolled-back module stays on the earlier manifest until its source changes.\n\n" +
			"A second rollback of a node undoes the first; a second rollback of a module needs --to. To release\n" +
			"the newer manifest again, use 'mesh deploy --retry'. If a manifest or a given secret no longer\n" +
			"exists, the command names it and changes nothing.\n\n" + cli.ExitHelp,
		Example: "  mesh rollback shop\n  mesh rollback shop --to v7\n  mesh rollback shop --keep-config\n  mesh rollback n1 --to 12",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.ReleaseIn{Module: args[0], Kind: api.ReleaseRollback, KeepConfig: keepConfig}
			if cmd.Flags().Changed("to") {
				if err := parseRollbackTarget(&in, to); err != nil {
					return err
				}
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				forModule := func() error { return releases.Release(ctx, a, client, in, "roll back "+args[0]+"?", false) }
				if in.ToVersion != 0 || keepConfig { // only modules have versions and a config
					return forModule()
				}
				return module.Dispatch(ctx, client, args[0], func() error { return rollBackNode(ctx, a, client, api.RollbackIn{Node: args[0], To: in.To}) }, forModule)
			})
		},
	}
	module.AddTo(command)
	command.Flags().BoolVar(&keepConfig, "keep-config", false, "keep the module's deployed config, and return only to the earlier build and settings")
	command.Flags().StringVar(&to, "to", "",
		"version such as v7, release ID or generation to restore, from 'mesh history' (default: the latest successful one that differs)")
	return command
}

// parseRollbackTarget reads --to. A bare number is a release's mesh-wide ID, or a node's generation.
func parseRollbackTarget(in *api.ReleaseIn, text string) (err error) {
	if digits, isVersion := strings.CutPrefix(text, "v"); isVersion {
		in.ToVersion, err = strconv.ParseInt(digits, 10, 64)
	} else {
		in.To, err = strconv.ParseInt(text, 0, 64)
	}
	switch {
	case err != nil:
		return cli.UsageError("--to %s: expected a version such as v7, or the number of a release or generation", text)
	case max(in.To, in.ToVersion) < 1:
		return cli.UsageError("--to %s: releases and generations start at 1", text)
	}
	return nil
}

func rollBackNode(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RollbackIn) error {
	back, err := api.DeliveryRollbackPlan.Do(ctx, client, in)
	if err != nil {
		return err
	}
	plan := api.PlanOut{Nodes: []api.NodePlan{back.Plan}}
	err = a.ConfirmPlan(ctx, func() {
		fmt.Fprintf(a.Stdout, "back to generation %d, which %s pushed %s\n", back.To, back.PushedBy, cli.TimeAgo(back.PushedAt))
		planview.PrintPlan(a, plan)
	}, "roll back "+in.Node+"?")
	if err != nil {
		return err
	}
	in.To, in.Hash = back.To, back.Plan.Hash
	pushed, err := api.DeliveryRollback.Do(ctx, client, in)
	if err != nil {
		return err
	}
	states, err := pushes.WatchPush(ctx, a, client, pushed.Nodes)
	return pushes.ReportPushResult(a, api.PushOut{Nodes: states}, plan, err)
}
