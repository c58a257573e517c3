package delivery

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// Reject records that a release of the module failed. Pushes and deploys hold the module back for as long as it is
// composed as in targets. A version is also held back from all other nodes, unless it was already deployed.
func Reject(ctx context.Context, tx pgx.Tx, module, cause string, targets []parts.Set, deployed func(parts.Version) bool) error {
	if err := ForgetRejections(ctx, tx, module); err != nil {
		return err
	}
	for _, target := range targets {
		var digest string
		if version := target.Version(module); !deployed(version) {
			digest = version.Digest()
		}
		err := work.QueueExec(ctx, tx, "record the failed release of module "+module, `
INSERT INTO mesh.rejected_versions (module, node, version, content, cause) SELECT $1, name, $3, $4, $5 FROM mesh.nodes WHERE name = $2`,
			module, target.Node, digest, target.Content(module), cause)
		if err != nil {
			return err
		}
	}
	return nil
}

// ForgetRejections allows the modules' failed versions to be tried again.
func ForgetRejections(ctx context.Context, tx pgx.Tx, modules ...string) error {
	if len(modules) == 0 {
		return nil
	}
	return work.QueueExec(ctx, tx, "forget failed releases", `DELETE FROM mesh.rejected_versions WHERE module = ANY($1)`, slices.Clone(modules))
}

// WidenRejection holds a module's failed version back from a node whatever its resources are. Call it when a replica is
// added, removed, stopped or started: the new login or the missing containers would otherwise count as a correction.
func WidenRejection(ctx context.Context, tx pgx.Tx, module, node string) error {
	return store.Exec(ctx, tx, "update the failed release of module "+module,
		`UPDATE mesh.rejected_versions SET content = '' WHERE module = $1 AND node = $2 AND version <> ''`, module, node)
}

func readRejections(ctx context.Context, q inventory.Queryer) (plan.Rejections, error) {
	all, err := store.Rows(ctx, q, pgx.RowToStructByPos[plan.Rejection], "look up failed releases",
		`SELECT module, node, version, content, cause FROM mesh.rejected_versions ORDER BY node`)
	if err != nil {
		return nil, err
	}
	byModule := plan.Rejections{}
	for _, r := range all {
		byModule[r.Module] = append(byModule[r.Module], r)
	}
	return byModule, nil
}
