package state

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	"github.com/mesh-control/mesh/schema"
)

var webhooks = managedList[schema.MeshWebhook]{
	kind: "webhook", readAction: api.WebhookList.Action, name: schema.MeshWebhook.ID,
	field: func(d *document) *[]schema.MeshWebhook { return &d.Webhooks },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshWebhook], error) {
		return versioned(events.Webhooks(ctx, v.Tx))
	},
	compared:   fieldsExcept[schema.MeshWebhook]("name", "url-from", "token-from", "secret-from"),
	references: func(e *schema.MeshWebhook) []*string { return []*string{&e.URLFrom, &e.TokenFrom, &e.SecretFrom} },
	obstacle: func(_ *view, e schema.MeshWebhook, _ *schema.MeshWebhook) string {
		if e.URLFrom == "" {
			return `its URL is not in git; use "url-from"`
		}
		return ""
	},
	put: putWebhook, remove: removeWebhook,
}

func putWebhook(ctx context.Context, w *writer, e schema.MeshWebhook, previous *schema.MeshWebhook) error {
	if previous != nil {
		if err := removeWebhook(ctx, w, e); err != nil {
			return err
		}
	}
	in := api.WebhookAddIn{
		ID: e.Name, Format: e.Format, Types: e.Types, User: e.User, From: e.Sender, To: e.To, Repository: e.Repository, Token: w.value(e.TokenFrom),
	}
	switch { // a dry run needs a valid URL to check the other fields
	case !w.dryRun:
		in.URL = w.value(e.URLFrom)
		in.Secret = w.value(e.SecretFrom)
	case e.Format == api.WebhookSMTP:
		in.URL = "smtp://planned.invalid"
	default:
		in.URL = "https://planned.invalid/owner/name"
	}
	return call(ctx, w, api.WebhookAdd, in)
}

func removeWebhook(ctx context.Context, w *writer, e schema.MeshWebhook) error {
	return call(ctx, w, api.WebhookRemove, api.WebhookRef{ID: e.Name})
}
