package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) rollbackCommand() *cobra.Command {
	var to string
	var keepConfig bool
	var module moduleFlag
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
			"exists, the command names it and changes nothing.\n\n" + exitHelp,
		Example: "  mesh rollback shop\n  mesh rollback shop --to v7\n  mesh rollback shop --keep-config\n  mesh rollback n1 --to 12",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.ReleaseIn{Module: args[0], Kind: api.ReleaseRollback, KeepConfig: keepConfig}
			if cmd.Flags().Changed("to") {
				if err := parseRollbackTarget(&in, to); err != nil {
					return err
				}
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				forModule := func() error { return a.release(ctx, client, in, "roll back "+args[0]+"?", false) }
				if in.ToVersion != 0 || keepConfig { // only modules have versions and a config
					return forModule()
				}
				return module.dispatch(ctx, client, args[0], func() error { return a.rollBackNode(ctx, client, api.RollbackIn{Node: args[0], To: in.To}) }, forModule)
			})
		},
	}
	module.addTo(command)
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
		return usageError("--to %s: expected a version such as v7, or the number of a release or generation", text)
	case max(in.To, in.ToVersion) < 1:
		return usageError("--to %s: releases and generations start at 1", text)
	}
	return nil
}

func (a *app) rollBackNode(ctx context.Context, client *apiclient.Client, in api.RollbackIn) error {
	back, err := api.DeliveryRollbackPlan.Do(ctx, client, in)
	if err != nil {
		return err
	}
	plan := api.PlanOut{Nodes: []api.NodePlan{back.Plan}}
	err = a.confirmPlan(ctx, func() {
		fmt.Fprintf(a.stdout, "back to generation %d, which %s pushed %s\n", back.To, back.PushedBy, timeAgo(back.PushedAt))
		a.printPlan(plan)
	}, "roll back "+in.Node+"?")
	if err != nil {
		return err
	}
	in.To, in.Hash = back.To, back.Plan.Hash
	pushed, err := api.DeliveryRollback.Do(ctx, client, in)
	if err != nil {
		return err
	}
	states, err := a.watchPush(ctx, client, pushed.Nodes)
	return a.reportPushResult(api.PushOut{Nodes: states}, plan, err)
}

func (a *app) historyCommand() *cobra.Command {
	var in api.NodeHistoryIn
	command := &cobra.Command{
		Use:     "history NODE",
		Short:   "List the pushes to a node with their author, changes and result",
		Example: "  mesh node history n1 --limit 5",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Node = args[0]; in.Limit < 1 {
				return usageError("--limit %d: must be at least 1", in.Limit)
			}
			return callAndPrint(a, cmd, api.NodeHistory, in, func(out api.NodeHistoryOut) { a.printHistory(out.Generations) })
		},
	}
	command.Flags().IntVar(&in.Limit, "limit", 20, "number of recent pushes to list")
	return command
}

func (a *app) printHistory(generations []api.Generation) {
	rows := make([][]string, 0, len(generations))
	for _, g := range generations {
		var changes []string
		for _, change := range g.Changes {
			changes = append(changes, change.String())
		}
		if len(changes) == 0 {
			changes = []string{"configuration"}
		}
		note := firstLine(g.Cause)
		if g.RolledBackTo > 0 {
			note = strings.TrimPrefix(note+"; back to generation "+strconv.FormatInt(g.RolledBackTo, 10), "; ")
		}
		rows = append(rows, []string{
			strconv.FormatInt(g.Generation, 10), timeAgo(g.PushedAt), g.PushedBy, g.State, strings.Join(changes, "\n"), orDash(note),
		})
	}
	printTable(a.stdout, "nothing has been pushed to this node", []string{"GENERATION", "PUSHED", "BY", "STATE", "CHANGED", "NOTE"}, rows)
}
