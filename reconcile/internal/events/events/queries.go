package events

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Webhooks returns all webhooks. A version changes with the secrets of the webhook at its index.
func Webhooks(ctx context.Context, q extension.Queryer) (webhooks []schema.MeshWebhook, versions []string, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(to_jsonb(e) - 'version'), array_agg(version::text) FROM (
  SELECT id AS name, format, types, options->'user' AS "user", options->'from' AS sender, options->'to' AS "to", options->'repository' AS repository,
    extract(epoch FROM created) AS version FROM mesh.webhooks) e`).Scan(&webhooks, &versions)
	if err != nil {
		return nil, nil, fmt.Errorf("list the webhooks: %w", err)
	}
	return webhooks, versions, nil
}

// WebhooksAddedBy returns the sorted webhooks of the operator. Each has only its ID, format and URL.
func WebhooksAddedBy(ctx context.Context, q extension.Queryer, operator string) (webhooks []api.Webhook, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('id', id, 'format', format, 'url', url) ORDER BY id) FROM mesh.webhooks WHERE created_by = $1`, operator).Scan(&webhooks)
	if err != nil {
		return nil, fmt.Errorf("list the operator's webhooks: %w", err)
	}
	return webhooks, nil
}
