package dashboard

import (
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

var backToAlerts = link{Label: "Alerts", URL: "/alerts"}

var forgeFormats = []choice{{api.WebhookGitHub, "GitHub"}, {api.WebhookGitLab, "GitLab"}, {api.WebhookGitea, "Gitea or Forgejo"}}

type webhookRow struct{ api.Webhook }

// Address returns the webhook's destination. The API has already hidden a path that is a credential.
func (w webhookRow) Address() string {
	if len(w.To) > 0 {
		return strings.Join(w.To, ", ") + " via " + w.URL
	}
	return w.URL
}

// Receives describes the events that the webhook selects.
func (w webhookRow) Receives() string {
	switch {
	case len(w.Types) > 0:
		return strings.Join(w.Types, ", ")
	case w.Format == api.WebhookHeartbeat:
		return "a request every minute"
	case w.Alerts:
		return "alerts"
	case w.isForge():
		return "commit statuses"
	}
	return "all events"
}

func (w webhookRow) isForge() bool {
	return slices.ContainsFunc(forgeFormats, func(c choice) bool { return c.Value == w.Format })
}

func alertsPage(r *request) (page, error) {
	list, err := call(r, api.WebhookList, api.None{})
	if err != nil {
		return page{}, err
	}
	webhooks, pages, err := paginate(r, list.Webhooks)
	if err != nil {
		return page{}, err
	}
	rows := make([]webhookRow, len(webhooks))
	for i, w := range webhooks {
		rows[i] = webhookRow{w}
	}
	return page{template: "alerts", Title: "Alerts", Data: struct {
		Rows   []webhookRow
		Tested webhookRow
		Pager  pager
	}{rows, findWebhook(list, r.Query("tested")), pages}}, nil
}

// findWebhook returns the zero value if there is no such webhook.
func findWebhook(list api.WebhookListOut, id string) webhookRow {
	for _, w := range list.Webhooks {
		if w.ID == id {
			return webhookRow{w}
		}
	}
	return webhookRow{}
}

// planForWebhook returns the plan for the webhook that the URL names.
func (r *request) planForWebhook(newPlan func(webhookRow) *plan) (*plan, error) {
	list, err := call(r, api.WebhookList, api.None{})
	if err != nil {
		return nil, err
	}
	w := findWebhook(list, r.Query("id"))
	p := newPlan(w)
	p.basis = w.Created // another webhook can take its name
	return p.needing(w.ID, "one of the listed destinations"), nil
}

func planTestWebhook(r *request) (*plan, error) {
	return r.planForWebhook(func(w webhookRow) *plan {
		step := planStep{Title: "send a test message to " + w.Address()}
		if w.isForge() {
			step.Title = "set the status mesh/test on the newest commit of " + w.Address()
		}
		p := &plan{Title: "Test a destination", Verb: "Send test", Back: backToAlerts, Steps: []planStep{step}}
		if w.ID != "" && r.Query("saved") != "" {
			p.Saved = "The destination is saved. A test shows whether messages arrive."
		}
		p.apply = func(r *request) (string, error) {
			_, err := call(r, api.WebhookTest, api.WebhookRef{ID: w.ID})
			return "/alerts?tested=" + url.QueryEscape(w.ID), err
		}
		return p
	})
}

func planRetryWebhook(r *request) (*plan, error) {
	return r.planForWebhook(func(w webhookRow) *plan {
		return callPlan("Retry a destination", "Retry", backToAlerts, api.WebhookReplay, api.WebhookReplayIn{ID: w.ID},
			planStep{Title: "send the pending and expired messages to " + w.Address()})
	})
}

func planRemoveWebhook(r *request) (*plan, error) {
	return r.planForWebhook(func(w webhookRow) *plan {
		return callPlan("Remove a destination", "Remove", backToAlerts, api.WebhookRemove, api.WebhookRef{ID: w.ID},
			planStep{Title: "stop sending " + w.Receives() + " to " + w.Address(), Detail: "Undelivered messages of " + w.ID + " are deleted."})
	})
}
