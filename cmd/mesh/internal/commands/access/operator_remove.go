package access

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func operatorRemoveCommand(a *cli.App) *cobra.Command {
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
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if dryRun {
					return showLeftovers(ctx, a, client, operator)
				}
				return removeOperator(ctx, a, client, operator)
			})
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list what the operator leaves behind; this also works after its removal")
	return cmd
}

func showLeftovers(ctx context.Context, a *cli.App, client *apiclient.Client, operator api.OperatorRef) error {
	out, err := api.OperatorLeftovers.Do(ctx, client, operator)
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() {
		if !out.Exists {
			fmt.Fprintf(a.Stderr, "note: there is no operator %s now\n", operator.Name)
		}
		if len(out.Leftovers) == 0 {
			fmt.Fprintf(a.Stdout, "found nothing that %s leaves behind\n", operator.Name)
		}
		printLeftovers(a.Stdout, operator.Name, out.Leftovers)
	})
}

func removeOperator(ctx context.Context, a *cli.App, client *apiclient.Client, operator api.OperatorRef) error {
	out, err := api.OperatorLeftovers.Do(ctx, client, operator)
	if errors.Is(err, apiclient.ErrUnreachable) {
		return err
	}
	if err != nil { // a revocation must not depend on the list
		fmt.Fprintf(a.Stderr, "note: cannot list what %s leaves behind: %v\n", operator.Name, err)
	}
	printLeftovers(a.Stderr, operator.Name, out.Leftovers)
	if err := a.Confirm(ctx, "revoke all access of "+operator.Name+"?"); err != nil {
		return err
	}
	if _, err := api.OperatorRemove.Do(ctx, client, operator); err != nil {
		return err
	}
	return a.PrintDone("removed operator %s", operator.Name)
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
