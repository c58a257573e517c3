package events

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// receiver is a webhook's configuration.
type receiver struct {
	ID, URL, Format string
	Types           []string
	After           int64 // ID of the newest event when the webhook was added; only later events are sent
	Options         webhookOptions
}

type webhookOptions struct {
	// Sentences is set if people read the messages. A chat that an earlier release added lacks it, and receives every
	// event as a list of fields.
	Sentences  bool     `json:"sentences,omitempty"`
	HasToken   bool     `json:"hasToken,omitempty"`
	User       string   `json:"user,omitempty"`
	From       string   `json:"from,omitempty"`
	To         []string `json:"to,omitempty"`
	Repository string   `json:"repository,omitempty"`
}

func readReceivers(ctx context.Context, q extension.Queryer, condition string, args ...any) (receivers []receiver, _ error) {
	rows, err := q.Query(ctx, `
SELECT id, url, format, types, coalesce((options->>'after')::bigint, after), options FROM mesh.webhooks WHERE `+condition+` ORDER BY id`, args...)
	if err == nil {
		receivers, err = pgx.CollectRows(rows, pgx.RowToStructByPos[receiver])
	}
	if err != nil {
		return nil, fmt.Errorf("read the configuration of webhooks: %w", err)
	}
	return receivers, nil
}

func (to receiver) wantsAlerts() bool { return to.Options.Sentences && len(to.Types) == 0 }

// needsStrictOrder reports whether a refused event holds back the later ones of its sequence. Only programs need that. For
// other receivers, a later event passes the refused one and supersedes it.
func (to receiver) needsStrictOrder() bool { return to.Format == api.WebhookStandard }

// selectEvent reports whether the webhook receives an event. Events with the same sequence never arrive out of order.
func (to receiver) selectEvent(ctx context.Context, tx pgx.Tx, event api.Event) (sequence string, selected bool, err error) {
	switch {
	case to.wantsAlerts():
		selected, err = recordAlert(ctx, tx, to.ID, event)
		return problemSequence(event), selected, err
	case !matchesEventType(to.Types, event.Type):
		return "", false, nil
	case isForge(to.Format):
		status, found := commitStatusOf(event)
		return status.name + "@" + status.commit, found && to.coversRepository(status.repository), nil
	case to.needsStrictOrder():
		return event.Subject, true, nil
	}
	return problemSequence(event), true, nil
}

// problemSequence groups the messages about one problem. Any other message has a sequence of its own.
func problemSequence(event api.Event) string {
	return event.Subject + " " + cmp.Or(classify(event).problem, event.ID)
}

// display adds to w the configuration that callers may see.
func (to receiver) display(w api.Webhook) api.Webhook {
	w.ID, w.URL, w.Format, w.Types = to.ID, to.URL, to.Format, to.Types
	w.Alerts, w.To, w.Repository = to.wantsAlerts(), to.Options.To, to.Options.Repository
	if hasSecretPath(to.Format) || hasSecretPath(formatOfService(to.URL)) {
		w.URL = "…"
		if u, err := url.Parse(to.URL); err == nil {
			w.URL = u.Scheme + "://" + u.Host + "/…"
		}
	}
	return w
}

func invalidWebhook(message, remedy string) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: message, Remedy: remedy}
}

var webhookID = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62})?$`)

func isSigningSecret(secret string) bool {
	encoded, hasPrefix := strings.CutPrefix(secret, "whsec_")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return false
	}
	return hasPrefix && len(key) >= 24 && len(key) <= 64
}

// validateWebhook does not quote the URL in its errors, because its path can be a credential.
func validateWebhook(in api.WebhookAddIn) error {
	format, schemes := formatOf(in), []string{"https", "http"}
	if format == api.WebhookSMTP {
		schemes = []string{"smtp", "smtps"}
	}
	invalidURL := invalidWebhook("invalid webhook URL", "use an "+strings.Join(schemes, " or ")+" URL")
	u, err := url.Parse(in.URL)
	if err != nil {
		return invalidURL
	}
	takesToken := format != api.WebhookStandard && format != api.WebhookSlack
	switch {
	case !slices.Contains(api.WebhookFormats(), format):
		return invalidWebhook(fmt.Sprintf("unknown webhook format %.40q", format), "use one of "+strings.Join(api.WebhookFormats(), ", "))
	case !webhookID.MatchString(in.ID):
		return invalidWebhook("invalid webhook name", "use up to 63 lower-case letters, digits and dashes")
	case in.ID == periodicKey:
		return invalidWebhook("the name "+in.ID+" is reserved", "choose another")
	case in.Secret != "" && !isSigningSecret(in.Secret):
		return invalidWebhook("invalid signing secret", "use whsec_ and 24 to 64 bytes in base64")
	case u.Hostname() == "" || !slices.Contains(schemes, u.Scheme):
		return invalidURL
	case u.User != nil:
		remedy := "remove the credentials, and have the receiver verify the webhook signature instead"
		if takesToken {
			remedy = "remove the credentials, and pass --token-file"
		}
		return invalidWebhook("the URL contains credentials, which anyone who lists webhooks would see", remedy)
	case in.Token != "" && !takesToken:
		return invalidWebhook("the format "+format+" takes no token", "omit --token-file, or choose another --format")
	case strings.ContainsFunc(in.Token+in.User+in.Repository, unicode.IsControl):
		return invalidWebhook("the token, user or repository contains a control character", "give each as one line")
	case in.Repository != "" && !isForge(format):
		return invalidWebhook("the format "+format+" takes no repository", "omit --repository, or use --format github, gitlab or gitea")
	case format == api.WebhookSMTP:
		return validateMail(in, u)
	case in.From != "" || in.User != "" || len(in.To) > 0:
		return invalidWebhook("--from, --to and --user apply only to mail", "omit them, or use an smtp or smtps URL")
	case format == api.WebhookHeartbeat && len(in.Types) > 0:
		return invalidWebhook("a heartbeat receives no events", "omit --type")
	case format == api.WebhookNtfy && projectPath(u) == "":
		return invalidWebhook("the URL has no topic", "use https://SERVER/TOPIC")
	case isForge(format) && (!strings.Contains(projectPath(u), "/") || u.RawQuery != ""):
		return invalidWebhook("the URL is not a repository's web address", "use https://SERVER/OWNER/REPOSITORY")
	case isForge(format) && len(in.Types) > 0:
		return invalidWebhook("commit statuses cannot be limited to event types", "omit --type")
	case isForge(format) && in.Token == "":
		return invalidWebhook("commit statuses need a token", "pass --token-file, with a token that may write the repository's commit statuses")
	}
	return nil
}

func validateMail(in api.WebhookAddIn, server *url.URL) error {
	switch {
	case projectPath(server) != "" || server.RawQuery != "":
		return invalidWebhook("a mail server's URL has no path or query", "use smtp://HOST:PORT, with --from and --to")
	case in.From == "" || len(in.To) == 0:
		return invalidWebhook("mail needs a sender and a recipient", "pass --from and --to")
	case in.User != "" && in.Token == "":
		return invalidWebhook("the user has no password", "pass --token-file, with the password")
	}
	for _, address := range append([]string{in.From}, in.To...) {
		if parsed, _ := mail.ParseAddress(address); parsed == nil || parsed.Address != address {
			return invalidWebhook(fmt.Sprintf("invalid mail address %.100q", address), "use the form ops@example.org, without a name")
		}
	}
	return nil
}
