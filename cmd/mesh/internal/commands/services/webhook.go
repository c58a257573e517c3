package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func webhookCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use: "webhook", SuggestFor: []string{"alert", "alerts", "notify"},
		Short: "Manage outgoing webhooks, which send alerts, commit statuses and events",
	}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List outgoing webhooks, with the number of pending and expired event deliveries for each",
		Example: "  mesh webhook ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.WebhookList, api.None{}, func(out api.WebhookListOut) {
				rows := [][]string{}
				for _, w := range out.Webhooks {
					rows = append(rows, []string{
						w.ID, formatWebhookAddress(w), cmp.Or(w.Format, api.WebhookStandard), formatEventTypes(w),
						strconv.Itoa(w.Waiting), strconv.Itoa(w.Dead), cli.OrDash(w.Problem),
					})
				}
				cli.PrintTable(a.Stdout, "no webhooks", []string{"WEBHOOK", "ADDRESS", "FORMAT", "TYPES", "PENDING", "EXPIRED", "PROBLEM"}, rows)
			})
		},
	}
	remove := &cobra.Command{
		Use:     "rm WEBHOOK",
		Short:   "Remove an outgoing webhook",
		Example: "  mesh webhook rm k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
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
			return cli.CallAndPrint(a, cmd, api.WebhookReplay, api.WebhookReplayIn{ID: args[0]}, func(out api.WebhookReplayOut) {
				fmt.Fprintf(a.Stdout, "retrying %s\n", cli.Pluralize(out.Events, "event"))
			})
		},
	}
	root.AddCommand(list, webhookAddCommand(a), webhookTestCommand(a), remove, replay)
	return root
}

func webhookAddCommand(a *cli.App) *cobra.Command {
	var in api.WebhookAddIn
	var tokenFile string
	add := &cobra.Command{
		Use:   "add URL [--format FORMAT] [--type node.*]",
		Short: "Send alerts to a chat, ntfy or mail, commit statuses to a forge, or signed events to a URL",
		Long: "Add a webhook. Its format decides what it receives:\n\n" +
			"  standard   every event as JSON, signed as in Standard Webhooks; the secret is shown only once\n" +
			"  slack      alerts for Slack, Mattermost or Discord\n" +
			"  ntfy       alerts as plain text; the URL includes the topic\n" +
			"  smtp       alerts by mail; implied by smtp://HOST (STARTTLS, port 587) and smtps://HOST (port 465)\n" +
			"  github, gitlab, gitea\n" +
			"             commit statuses; the URL is the repository's web address\n" +
			"  heartbeat  a GET request every minute, for an outside monitor that alerts when the mesh is down\n\n" +
			"Slack, Discord, ntfy.sh, hc-ping.com, GitHub, GitLab and Codeberg are recognised by their URLs.\n" +
			"Alerts are failures, recoveries and finished releases. --type selects other events instead. Mesh never\n" +
			"shows a token, or the path of a chat, topic or heartbeat, again.",
		Example: "  mesh webhook add https://chat.example.org/hooks/TOKEN --format slack\n" +
			"  mesh webhook add smtp://mail.example.org --from mesh@example.org --to ops@example.org --token-file password.txt\n" +
			"  mesh webhook add https://git.example.org/acme/shop --format gitea --token-file token.txt\n" +
			"  mesh webhook add https://ci.example.org/hooks/mesh --type 'node.*'",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			in.URL = args[0]
			if tokenFile != "" {
				if in.Token, err = a.ReadSecretLine(cmd.Context(), tokenFile); err != nil {
					return err
				}
				if in.Token == "" {
					return cli.UsageError("the file of --token-file is empty")
				}
			}
			return cli.CallAndPrint(a, cmd, api.WebhookAdd, in, func(out api.WebhookAddOut) { printNewWebhook(a, out) })
		},
	}
	flags := add.Flags()
	flags.StringVar(&in.Format, "format", "", "what to send: "+strings.Join(api.WebhookFormats(), ", ")+" (default: that of a well-known URL, or standard)")
	_ = add.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(api.WebhookFormats(), cobra.ShellCompDirectiveNoFileComp))
	flags.StringSliceVar(&in.Types, "type", nil, "send only these event types; a trailing * matches a prefix, as in node.*")
	flags.StringVar(&tokenFile, "token-file", "", "file with the token for ntfy or a forge, or the mail server's password; use - for standard input")
	flags.StringVar(&in.From, "from", "", "address that mail is sent from")
	flags.StringSliceVar(&in.To, "to", nil, "addresses that mail is sent to")
	flags.StringVar(&in.User, "user", "", "user name to log in to the mail server with (default: the address of --from)")
	flags.StringVar(&in.Repository, "repository", "", "the repository's address in mesh repo ls, if its host or path differs from the web address")
	return add
}

func webhookTestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "test WEBHOOK",
		Short:   "Send a test message, or set the status mesh/test on a repository's newest commit",
		Example: "  mesh webhook test k3v9x2ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.WebhookTest, api.WebhookRef{ID: args[0]}, func(out api.WebhookTestOut) {
				if out.Commit != "" {
					fmt.Fprintf(a.Stdout, "commit %.7s has the status mesh/test\n", out.Commit)
				} else {
					fmt.Fprintln(a.Stdout, "the receiver accepted the test message")
				}
			})
		},
	}
}

func printNewWebhook(a *cli.App, out api.WebhookAddOut) {
	fmt.Fprintf(a.Stdout, "webhook  %s\n", out.Webhook.ID)
	if cmp.Or(out.Webhook.Format, api.WebhookStandard) == api.WebhookStandard { // other receivers verify no signature
		fmt.Fprintf(a.Stdout, "secret   %s\n", out.Secret)
		fmt.Fprintln(a.Stderr, "the secret is shown only once; the receiver needs it to verify signatures")
	}
	fmt.Fprintf(a.Stderr, "try it with: mesh webhook test %s\n", out.Webhook.ID)
}

func formatWebhookAddress(w api.Webhook) string {
	if len(w.To) > 0 {
		return strings.Join(w.To, ",") + " via " + w.URL
	}
	return w.URL
}

func formatEventTypes(w api.Webhook) string {
	switch {
	case len(w.Types) > 0:
		return strings.Join(w.Types, ",")
	case w.Format == api.WebhookHeartbeat:
		return "-"
	case w.Alerts:
		return "alerts"
	case slices.Contains([]string{api.WebhookGitHub, api.WebhookGitLab, api.WebhookGitea}, w.Format):
		return "statuses"
	}
	return "all"
}
