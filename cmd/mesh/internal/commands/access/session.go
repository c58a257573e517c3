package access

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func sessionCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "session", Short: "Manage the browsers that are signed in to the dashboard"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List open dashboard sessions",
		Example: "  mesh session ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callSignIn(a, cmd, api.SessionList, api.None{}, func(out api.SessionListOut) {
				var rows [][]string
				for _, s := range out.Sessions {
					rows = append(rows, []string{s.ID, s.Operator, s.Method, cli.OrDash(s.Address), cli.TimeAgo(s.Created), s.Expires.Local().Format(time.DateTime)})
				}
				cli.PrintTable(a.Stdout, "no open sessions", []string{"SESSION", "OPERATOR", "METHOD", "ADDRESS", "SIGNED IN", "EXPIRES"}, rows)
			})
		},
	}
	var in api.SessionRevokeIn
	revoke := &cobra.Command{
		Use:     "revoke {SESSION | --operator NAME}",
		Aliases: []string{"rm"},
		Short:   "End a dashboard session, or all sessions and unused sign-in links of an operator",
		Example: "  mesh session revoke k3v9x2abq7mc\n  mesh session revoke --operator oidc:oncall@example.com",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				in.ID = args[0]
			}
			if (in.ID == "") == (in.Operator == "") {
				return cli.UsageError("specify either a session or --operator")
			}
			return callSignIn(a, cmd, api.SessionRevoke, in, func(out api.SessionRevokeOut) {
				fmt.Fprintf(a.Stdout, "ended %s\n", cli.Pluralize(out.Revoked, "session"))
			})
		},
	}
	revoke.Flags().StringVar(&in.Operator, "operator", "", "end all sessions of this operator")
	root.AddCommand(list, revoke)
	return root
}

// callSignIn is like cli.CallAndPrint, for the methods that came with the dashboard.
func callSignIn[In, Out any](a *cli.App, cmd *cobra.Command, call api.Call[In, Out], in In, printText func(Out)) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		return cli.PrintCall(ctx, a, client, call, in, printText)
	})
}
