package builds

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// IssueBuilder does what `mesh builder issue` does, in the caller's transaction. The caller should make its
// other changes first, because a rollback does not restore the builder's broker account.
func (b *Builds) IssueBuilder(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	_, err := b.issueBuilderCredentials(ctx, c, tx, node)
	return err
}
