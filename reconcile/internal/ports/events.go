package ports

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Events is the port of the events extension.
type Events interface {
	// Webhooks returns all webhooks. A version changes with the secrets of the webhook at its index.
	Webhooks(ctx context.Context, q extension.Queryer) (webhooks []schema.MeshWebhook, versions []string, _ error)
	// WebhooksAddedBy returns the sorted webhooks of the operator. Each has only its ID, format and URL.
	WebhooksAddedBy(ctx context.Context, q extension.Queryer, operator string) ([]api.Webhook, error)
}

// EventsOf returns the port of the events extension.
func EventsOf(c *extension.Context) Events { return find[Events](c, "events") }
