package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) operatorRemoveCommand() *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "rm NAME [--dry-run]",
		Short: "Remove an operator, revoke all its access, and list what it leaves behind",
		Long: "Remove an operator and revoke all its access. For an administrator, the command first lists what the\n" +
			"operator has created or read, such as tokens, webhooks and database logins, and how to replace each.",
		Example: "  mesh operator rm oncall\n  mesh operator rm oncall --dry-run",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			operator := api.OperatorRef{Name: args[0]}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if dryRun {
					return a.showLeftovers(ctx, client, operator)
				}
				return a.removeOperator(ctx, client, operator)
			})
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list what the operator leaves behind; this also works after its removal")
	return cmd
}

func (a *app) showLeftovers(ctx context.Context, client *apiclient.Client, operator api.OperatorRef) error {
	out, err := api.OperatorLeftovers.Do(ctx, client, operator)
	if isMissingMethod(err, api.OperatorLeftovers) {
		return controllerTooOldError("--dry-run", "")
	}
	if err != nil {
		return err
	}
	return a.printResult(out, func() {
		if !out.Exists {
			fmt.Fprintf(a.stderr, "note: there is no operator %s now\n", operator.Name)
		}
		if len(out.Leftovers) == 0 {
			fmt.Fprintf(a.stdout, "found nothing that %s leaves behind\n", operator.Name)
		}
		printLeftovers(a.stdout, operator.Name, out.Leftovers)
	})
}

func (a *app) removeOperator(ctx context.Context, client *apiclient.Client, operator api.OperatorRef) error {
	out, err := api.OperatorLeftovers.Do(ctx, client, operator)
	if errors.Is(err, apiclient.ErrUnreachable) {
		return err
	}
	if err != nil && !isMissingMethod(err, api.OperatorLeftovers) { // a revocation must not depend on the list
		fmt.Fprintf(a.stderr, "note: cannot list what %s leaves behind: %v\n", operator.Name, err)
	}
	printLeftovers(a.stderr, operator.Name, out.Leftovers)
	if err := a.confirm(ctx, "revoke all access of "+operator.Name+"?"); err != nil {
		return err
	}
	if _, err := api.OperatorRemove.Do(ctx, client, operator); err != nil {
		return err
	}
	return a.printDone("removed operator %s", operator.Name)
}

func printLeftovers(w io.Writer, operator string, leftovers []api.Leftover) {
	if len(leftovers) > 0 {
		fmt.Fprintf(w, "%s leaves behind:\n", operator)
	}
	for _, l := range leftovers {
		fmt.Fprintf(w, "  %s %s: %s\n", l.Kind, l.Name, l.Message)
		if l.Fix != "" {
			fmt.Fprintf(w, "    %s\n", l.Fix)
		}
	}
}
