package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func eventsCommand(a *cli.App) *cobra.Command {
	in := api.EventListIn{Limit: 50}
	var follow bool
	cmd := &cobra.Command{
		Use:     "events [MODULE] [-f] [--type node.*]",
		Short:   "List recent events, or stream new ones",
		Example: "  mesh events -f --type 'node.*'\n  mesh events shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				if !cmdline.MayNameModule(args[0]) {
					return cli.UsageError("%q is not a module; select types of events with --type", args[0])
				}
				in.Module = args[0]
			}
			client, err := a.NewClient(cmd.Context())
			if err != nil {
				return err
			}
			defer client.Close()
			return printEvents(cmd.Context(), a, client, in, follow)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new events until interrupted")
	cmd.Flags().StringSliceVar(&in.Types, "type", nil, "show only these event types; a trailing * matches a prefix, as in node.*")
	cmd.Flags().IntVar(&in.Limit, "limit", in.Limit, "number of recent events to show, at most 500")
	return cmd
}

// printEvents prints one line per event. If follow is set, it keeps polling for new events.
func printEvents(ctx context.Context, a *cli.App, client *apiclient.Client, in api.EventListIn, follow bool) error {
	for {
		var out api.EventListOut
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			out, err = api.EventList.Do(ctx, client, in)
			return err
		})
		if err != nil {
			return err
		}
		if a.Output == "json" {
			if !follow {
				return a.PrintResult(out, nil)
			}
			for _, event := range out.Events {
				if err := a.PrintResult(event, nil); err != nil {
					return err
				}
			}
		} else {
			for _, event := range out.Events {
				fmt.Fprintf(a.Stdout, "%s  %-16s %-16s %s\n",
					event.At.Local().Format(time.DateTime), event.Type, event.Subject, formatEventData(event.Data))
			}
		}
		if !follow {
			if len(out.Events) == 0 && a.Output != "json" {
				fmt.Fprintln(a.Stdout, "no events")
			}
			return nil
		}
		in.Cursor, in.Wait, in.Limit = out.Cursor, 10, 0
	}
}

func formatEventData(data []byte) string {
	if text := string(data); text != "null" && text != "{}" {
		return text
	}
	return ""
}

func auditCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "audit", Short: "Read and verify the audit log"}
	in := api.AuditListIn{}
	list := &cobra.Command{
		Use:     "ls [--by OPERATOR] [--limit N] [--before NUMBER]",
		Short:   "List audit records, newest first",
		Example: "  mesh audit ls --by oncall --limit 20",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.AuditList, in, func(out api.AuditListOut) {
				rows := [][]string{}
				for _, r := range out.Records {
					rows = append(rows, []string{
						strconv.FormatInt(r.Number, 10), r.At.Local().Format(time.DateTime), cli.OrDash(r.Caller),
						r.Method, cli.OrDash(strings.Join(r.Resources, " ")), r.Outcome,
					})
				}
				cli.PrintTable(a.Stdout, "no audit records", []string{"NUMBER", "TIME", "BY", "METHOD", "RESOURCES", "OUTCOME"}, rows)
			})
		},
	}
	list.Flags().StringVar(&in.Caller, "by", "", "list only the audit records of calls made by this operator")
	list.Flags().IntVar(&in.Limit, "limit", 50, "number of records to list, at most 500")
	list.Flags().Int64Var(&in.Before, "before", 0, "list only records before this record number")
	root.AddCommand(list, &cobra.Command{
		Use:     "verify",
		Short:   "Verify that the audit log has not been altered, by checking its records, hash chain and checkpoints",
		Example: "  mesh audit verify",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return verifyAudit(ctx, a, client) })
		},
	})
	return root
}

// verifyAudit verifies the whole audit log, one page at a time.
func verifyAudit(ctx context.Context, a *cli.App, client *apiclient.Client) error {
	total := api.AuditVerifyOut{Problems: []api.AuditProblem{}}
	for in := (api.AuditVerifyIn{}); ; {
		out, err := api.AuditVerify.Do(ctx, client, in)
		if err != nil {
			return err
		}
		total.Records, total.Chained, total.Checkpoints = total.Records+out.Records, total.Chained+out.Chained, total.Checkpoints+out.Checkpoints
		total.Problems = append(total.Problems, out.Problems...)
		if in.After = out.Next; out.Next == 0 {
			break
		}
		if total.Records%50_000 == 0 {
			fmt.Fprintf(a.Stderr, "%d records so far\n", total.Records)
		}
	}
	err := a.PrintResult(total, func() {
		for _, problem := range total.Problems {
			fmt.Fprintf(a.Stdout, "record %d %s\n", problem.Record, problem.Message)
		}
		fmt.Fprintf(a.Stdout, "%s, %d of them in the chain, %s: %s\n",
			cli.Pluralize(total.Records, "record"), total.Chained, cli.Pluralize(total.Checkpoints, "checkpoint"), cli.Pluralize(len(total.Problems), "problem"))
	})
	if len(total.Problems) > 0 {
		err = errors.Join(err, cli.SilentExit(cli.ExitFailed))
	}
	return err
}
