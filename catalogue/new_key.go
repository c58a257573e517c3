package catalogue

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// ReplaceKey seals the repositories' secrets to the next key of a stopped instance, and unregisters its old key.
func ReplaceKey(ctx context.Context, tx pgx.Tx, old, next Key) error {
	list, err := store.Rows(ctx, tx, scanPendingSeal, "list the repositories' secrets", `
SELECT r.id, r.url, c.purpose, c.version, mine.recipient, mine.info, mine.data, $2::bytea
FROM catalogue.secrets c JOIN catalogue.repositories r ON r.id = c.repository_id
JOIN catalogue.sealed mine ON mine.repository_id = c.repository_id AND mine.purpose = c.purpose AND mine.recipient = $1`, old.Fingerprint, next.Public)
	if err != nil {
		return err
	}
	for _, m := range list {
		sealed, err := m.seal(old)
		if err != nil {
			continue // the catalogue already reports that it cannot decrypt this one
		}
		_, err = tx.Exec(ctx, `UPDATE catalogue.sealed SET recipient = $4, info = $5, data = $6 WHERE (repository_id, purpose, recipient) = ($1, $2, $3)`,
			m.Repository, m.Purpose, old.Fingerprint, sealed.Recipient, sealed.Info, sealed.Data)
		if err != nil {
			return fmt.Errorf("store encrypted %s secret for repository %s: %w", m.Purpose, m.URL, err)
		}
	}
	return store.Exec(ctx, tx, "unregister the catalogue's old key", `DELETE FROM catalogue.instances WHERE fingerprint = $1`, old.Fingerprint)
}
