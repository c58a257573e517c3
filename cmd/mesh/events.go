package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) eventsCommand() *cobra.Command {
	in := api.EventListIn{Limit: 50}
	var follow bool
	cmd := &cobra.Command{
		Use:     "events [-f] [--type node.*]",
		Short:   "List recent events, or stream new ones",
		Example: "  mesh events -f --type 'node.*'",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := a.newClient(cmd.Context())
			if err != nil {
				return err
			}
			defer client.Close()
			return a.printEvents(cmd.Context(), client, in, follow)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new events until interrupted")
	cmd.Flags().StringSliceVar(&in.Types, "type", nil, "show only these event types; a trailing * matches a prefix, as in node.*")
	cmd.Flags().IntVar(&in.Limit, "limit", in.Limit, "number of recent events to show, at most 500")
	return cmd
}

// printEvents prints one line per event. If follow is set, it keeps polling for new events.
func (a *app) printEvents(ctx context.Context, client *apiclient.Client, in api.EventListIn, follow bool) error {
	for {
		var out api.EventListOut
		err := a.retryWhileUnavailable(ctx, func() (err error) {
			out, err = api.EventList.Do(ctx, client, in)
			return err
		})
		if err != nil {
			return err
		}
		if a.output == "json" {
			if !follow {
				return a.printResult(out, nil)
			}
			for _, event := range out.Events {
				if err := a.printResult(event, nil); err != nil {
					return err
				}
			}
		} else {
			for _, event := range out.Events {
				fmt.Fprintf(a.stdout, "%s  %-16s %-16s %s\n",
					event.At.Local().Format(time.DateTime), event.Type, event.Subject, formatEventData(event.Data))
			}
		}
		if !follow {
			if len(out.Events) == 0 && a.output != "json" {
				fmt.Fprintln(a.stdout, "no events")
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

func (a *app) webhookCommand() *cobra.Command {
	root := &cobra.Command{Use: "webhook", Short: "Manage outgoing webhooks, which post the mesh's events to a URL"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List outgoing webhooks, with the number of pending and expired event deliveries for each",
		Example: "  mesh webhook ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.WebhookList, api.None{}, func(out api.WebhookListOut) {
				rows := [][]string{}
				for _, w := range out.Webhooks {
					rows = append(rows, []string{
						w.ID, w.URL, cmp.Or(w.Format, api.WebhookStandard), formatEventTypes(w.Types), strconv.Itoa(w.Waiting), strconv.Itoa(w.Dead), orDash(w.Problem),
					})
				}
				printTable(a.stdout, "no webhooks", []string{"WEBHOOK", "ADDRESS", "FORMAT", "TYPES", "PENDING", "EXPIRED", "PROBLEM"}, rows)
			})
		},
	}
	in := api.WebhookAddIn{}
	add := &cobra.Command{
		Use:   "add URL [--type node.*] [--format slack]",
		Short: "Add a webhook that posts signed events or chat messages to a URL",
		Long: "Add a webhook that posts events to a URL. The signing secret is shown only once. Signatures\n" +
			"follow Standard Webhooks; see standardwebhooks.com for verification libraries and docs/operations/monitoring.md\n" +
			"for details.\n\n" +
			"With --format slack, it posts messages to an incoming webhook of Slack, Mattermost or Discord. For\n" +
			"Discord, append /slack to the URL. Mesh never shows the path of such a URL again.",
		Example: "  mesh webhook add https://ci.example.org/hooks/mesh --type 'node.*'\n" +
			"  mesh webhook add https://chat.example.org/hooks/TOKEN --format slack --type 'release.*'",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.URL = args[0]
			if in.Format == api.WebhookStandard {
				in.Format = "" // older controllers reject the field
			}
			err := callAndPrint(a, cmd, api.WebhookAdd, in, a.printNewWebhook)
			if isUnknownField(err, "format") {
				return controllerTooOldError("--format "+in.Format, "")
			}
			return err
		},
	}
	add.Flags().StringVar(&in.Format, "format", api.WebhookStandard, "what to post: standard for the event as JSON, or slack for a chat message")
	_ = add.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{api.WebhookStandard, api.WebhookSlack}, cobra.ShellCompDirectiveNoFileComp))
	add.Flags().StringSliceVar(&in.Types, "type", nil, "send only these event types; a trailing * matches a prefix, as in node.*")
	remove := &cobra.Command{
		Use:     "rm WEBHOOK",
		Short:   "Remove an outgoing webhook",
		Example: "  mesh webhook rm k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.applyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.WebhookRemove.Do(ctx, client, api.WebhookRef{ID: args[0]})
				return err
			}, "webhook %s is removed", args[0])
		},
	}
	replay := &cobra.Command{
		Use:     "replay WEBHOOK",
		Short:   "Retry a webhook's undelivered events, including those that Mesh has stopped retrying",
		Example: "  mesh webhook replay k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.WebhookReplay, api.WebhookReplayIn{ID: args[0]}, func(out api.WebhookReplayOut) {
				fmt.Fprintf(a.stdout, "retrying %s\n", pluralize(out.Events, "event"))
			})
		},
	}
	root.AddCommand(list, add, remove, replay)
	return root
}

func (a *app) printNewWebhook(out api.WebhookAddOut) {
	fmt.Fprintf(a.stdout, "webhook  %s\n", out.Webhook.ID)
	if out.Webhook.Format != api.WebhookSlack { // chat services do not verify signatures
		fmt.Fprintf(a.stdout, "secret   %s\n", out.Secret)
		fmt.Fprintln(a.stderr, "the secret is shown only once; the receiver needs it to verify signatures")
	}
}

func formatEventTypes(types []string) string {
	if len(types) == 0 {
		return "all"
	}
	return strings.Join(types, ",")
}

func (a *app) auditCommand() *cobra.Command {
	root := &cobra.Command{Use: "audit", Short: "Read and verify the audit log"}
	in := api.AuditListIn{}
	list := &cobra.Command{
		Use:     "ls [--by OPERATOR] [--limit N] [--before NUMBER]",
		Short:   "List audit records, newest first",
		Example: "  mesh audit ls --by oncall --limit 20",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.AuditList, in, func(out api.AuditListOut) {
				rows := [][]string{}
				for _, r := range out.Records {
					rows = append(rows, []string{
						strconv.FormatInt(r.Number, 10), r.At.Local().Format(time.DateTime), orDash(r.Caller),
						r.Method, orDash(strings.Join(r.Resources, " ")), r.Outcome,
					})
				}
				printTable(a.stdout, "no audit records", []string{"NUMBER", "TIME", "BY", "METHOD", "RESOURCES", "OUTCOME"}, rows)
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
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.withClient(cmd, a.verifyAudit) },
	})
	return root
}

// verifyAudit verifies the whole audit log, one page at a time.
func (a *app) verifyAudit(ctx context.Context, client *apiclient.Client) error {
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
			fmt.Fprintf(a.stderr, "%d records so far\n", total.Records)
		}
	}
	err := a.printResult(total, func() {
		for _, problem := range total.Problems {
			fmt.Fprintf(a.stdout, "record %d %s\n", problem.Record, problem.Message)
		}
		fmt.Fprintf(a.stdout, "%s, %d of them in the chain, %s: %s\n",
			pluralize(total.Records, "record"), total.Chained, pluralize(total.Checkpoints, "checkpoint"), pluralize(len(total.Problems), "problem"))
	})
	if len(total.Problems) > 0 {
		err = errors.Join(err, silentExit(exitFailed))
	}
	return err
}
