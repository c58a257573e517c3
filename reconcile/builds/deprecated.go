package builds

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// Of calls [Builds.FindByPrefix].
//
// Deprecated: use FindByPrefix.
func (b *Builds) Of(ctx context.Context, q inventory.Queryer, prefix string) ([]api.Build, error) {
	return b.FindByPrefix(ctx, q, prefix)
}

// Underway calls [ModulesBeingBuilt].
//
// Deprecated: use ModulesBeingBuilt.
func Underway(ctx context.Context, q inventory.Queryer, since time.Time) ([]string, error) {
	return ModulesBeingBuilt(ctx, q, since)
}

// AwaitHold calls [LockRequestsShared].
//
// Deprecated: use LockRequestsShared.
func AwaitHold(ctx context.Context, tx pgx.Tx) error {
	return LockRequestsShared(ctx, tx)
}

// StrayNotices calls [UnmatchedWebhooks].
//
// Deprecated: use UnmatchedWebhooks.
func StrayNotices(ctx context.Context, q inventory.Queryer) ([]api.NoticeCount, error) {
	return UnmatchedWebhooks(ctx, q)
}
