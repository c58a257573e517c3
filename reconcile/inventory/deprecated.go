package inventory

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
)

// Round calls [AffectedNodes].
//
// Deprecated: use AffectedNodes.
func Round(ctx context.Context, q Queryer, node string, modules ...string) ([]string, error) {
	return AffectedNodes(ctx, q, node, modules...)
}

// BringAlong calls [AddDependencies].
//
// Deprecated: use AddDependencies.
func BringAlong(ctx context.Context, tx pgx.Tx, node string) (mesh compose.Mesh, added []compose.Assignment, err error) {
	return AddDependencies(ctx, tx, node)
}

// ByWhom calls [FormatRestriction].
//
// Deprecated: use FormatRestriction.
func ByWhom(state, by string, at time.Time, reason string) string {
	return FormatRestriction(state, by, at, reason)
}
