package builds

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// hookKind is the value of the catalogue.secrets.kind column for a webhook secret.
const hookKind = "hmac-sha256"

// setWebhookSecret seals a repository's webhook secret to the catalogue's keys, replacing the previous secret. The
// plaintext is not stored.
func (b *Builds) setWebhookSecret(ctx context.Context, tx pgx.Tx, in api.RepositoryHookIn) (api.RepositoryHookOut, error) {
	out := api.RepositoryHookOut{URL: in.URL, Addresses: []string{}}
	if err := notice.CheckSecret(in.Secret); err != nil {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "mesh repo hook " + in.URL + " generates a secret"}
	}
	if !in.Rotate {
		var created time.Time
		rows, err := tx.Query(ctx, `SELECT c.given_at FROM catalogue.secrets c JOIN catalogue.repositories r ON r.id = c.repository_id
WHERE r.url = $1 AND c.purpose = $2`, in.URL, pki.RepositoryHook)
		if err != nil {
			return out, fmt.Errorf("check whether repository %s has a webhook secret: %w", in.URL, err)
		}
		tag, err := pgx.ForEachRow(rows, []any{&created}, func() error { return nil })
		if err != nil {
			return out, fmt.Errorf("check whether repository %s has a webhook secret: %w", in.URL, err)
		}
		if tag.RowsAffected() > 0 {
			return out, &api.Error{
				Code:    api.CodeConflict,
				Message: fmt.Sprintf("%s already has a webhook (created %s); its secret cannot be shown again", in.URL, created.UTC().Format(time.RFC3339)),
				Remedy:  "mesh repo hook " + in.URL + " --rotate generates a new secret and revokes the old one",
			}
		}
	}
	if err := sealAndStoreRepositorySecret(ctx, tx, in.URL, pki.RepositoryHook, hookKind, []byte(in.Secret)); err != nil {
		return out, err
	}
	var err error
	if out.Addresses, err = listWebhookURLs(ctx, tx); err != nil || b.config.WebhookURL == nil {
		return out, err
	}
	routed, err := b.config.WebhookURL(ctx, tx)
	if err != nil {
		return api.RepositoryHookOut{}, err
	}
	if routed != "" {
		out.Addresses = slices.Insert(out.Addresses, 0, routed)
	}
	return out, nil
}

// listWebhookURLs returns the webhook URLs of the running catalogue instances.
func listWebhookURLs(ctx context.Context, q inventory.Queryer) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list the catalogue's URLs for incoming webhooks",
		`SELECT DISTINCT hooks_url FROM catalogue.instances
WHERE hooks_url <> '' AND seen_at > catalogue.mesh_now() - ($1 * greatest(poll, interval '1 minute') + $2::interval) ORDER BY hooks_url`,
		maxMissedPolls, pollGrace)
}

// attachWebhookStatus fills in each repository's webhook and its delivery counts.
func attachWebhookStatus(ctx context.Context, q inventory.Queryer, repositories []api.Repository) error {
	indexByURL := map[string]int{}
	for i, r := range repositories {
		indexByURL[r.URL] = i
	}
	rows, err := q.Query(ctx, `SELECT r.url, c.given_at FROM catalogue.secrets c JOIN catalogue.repositories r ON r.id = c.repository_id
WHERE c.purpose = $1`, pki.RepositoryHook)
	if err != nil {
		return fmt.Errorf("list repositories that have a webhook secret: %w", err)
	}
	var url string
	var created time.Time
	_, err = pgx.ForEachRow(rows, []any{&url, &created}, func() error {
		if i, ok := indexByURL[url]; ok {
			repositories[i].Hook = &api.RepositoryHookInfo{Given: created}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list repositories that have a webhook secret: %w", err)
	}
	counts, err := readWebhookCounts(ctx, q, `subject IN (SELECT url FROM catalogue.repositories WHERE NOT removed)`)
	if err != nil {
		return err
	}
	for _, c := range counts {
		if i, ok := indexByURL[c.Subject]; ok && repositories[i].Hook != nil {
			c.Subject = ""
			repositories[i].Hook.Notices = append(repositories[i].Hook.Notices, c)
		}
	}
	return nil
}

// UnmatchedWebhooks returns counts of incoming webhooks that matched no watched repository, newest first.
func UnmatchedWebhooks(ctx context.Context, q inventory.Queryer) ([]api.NoticeCount, error) {
	return readWebhookCounts(ctx, q, `subject NOT IN (SELECT url FROM catalogue.repositories WHERE NOT removed)`)
}

func readWebhookCounts(ctx context.Context, q inventory.Queryer, where string) ([]api.NoticeCount, error) {
	counts, err := store.Rows(ctx, q, pgx.RowToStructByPos[api.NoticeCount], "read incoming webhook counts",
		`SELECT subject, outcome, forge, count, first_at, last_at FROM catalogue.hooks WHERE `+where+` ORDER BY last_at DESC, subject, outcome, forge`)
	if err != nil {
		return nil, err
	}
	return slices.Clip(counts), nil
}
