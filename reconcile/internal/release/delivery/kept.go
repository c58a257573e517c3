package delivery

import (
	"context"
	"crypto/ed25519"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// Adopt stores the declaration that a node runs, and that the restored mesh lacks, as the node's last one. The node still needs a
// push, to learn the new epoch. Declarations have no assignments, so a module gets its desired one if it runs as desired, and otherwise
// that of last.
func (d *Delivery) Adopt(ctx context.Context, tx pgx.Tx, last parts.Node, running schema.Declaration) error {
	isReported := running.Node == last.Node && running.Generation == recovery.RunningGeneration(last.Report)
	if !isReported || pki.VerifyDeclaration(d.config.Key.Public().(ed25519.PublicKey), running) != nil {
		return &api.Error{Code: api.CodeConflict, Message: "its declaration is not the one that it has reported, or is not signed by this mesh"}
	}
	adopted, err := parts.Split(running, nil)
	if err != nil {
		return err
	}
	for module := range running.Modules {
		a, _ := last.Assignment(module)
		if parts.SameModule(last.Wanted, adopted, module) {
			a, _ = last.Wanted.Assignment(module)
		}
		adopted = adopted.WithAssignment(module, a)
	}
	o := outgoing{Node: last.Node, last: last, next: last.AfterSending(adopted, running.Epoch, running.Generation, nil), signed: running}
	if o.body, err = schema.Encode(running); err != nil {
		return err
	}
	if err := record(ctx, tx, Origin{By: "recovery"}, o); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "mark node "+last.Node+" as needing a push",
		`UPDATE mesh.node_state SET pushed_hash = '' WHERE node = $1`, last.Node)
}

// The manifests of the module and node in row k.
const (
	runningManifestSQL = `coalesce((SELECT ` + sentManifestSQL + ` FROM mesh.node_parts p
  WHERE (p.node, p.kind, p.name) = (k.node, 'module', k.module)), '')`
	assignedManifestSQL = `coalesce((SELECT coalesce(a.pinned, m.digest) FROM mesh.assignments a JOIN mesh.manifests m USING (module)
  WHERE (a.module, a.node) = (k.module, k.node)), '')`
)

// KeepVersions holds modules back at their present manifest on a node, unless the desired state has them as the adopted one does.
func KeepVersions(ctx context.Context, tx pgx.Tx, adopted parts.Node, modules []string) error {
	modules = slices.DeleteFunc(slices.Clone(modules), func(module string) bool {
		return parts.SameModule(adopted.Wanted, adopted.Set, module)
	})
	return store.Exec(ctx, tx, "record the versions that node "+adopted.Node+" keeps", `
INSERT INTO mesh.kept_versions (module, node, running, assigned)
SELECT module, node, `+runningManifestSQL+`, `+assignedManifestSQL+` FROM (SELECT unnest($2::text[]) AS module, $1::text AS node) k
ON CONFLICT (module, node) DO UPDATE SET running = excluded.running, assigned = excluded.assigned`, adopted.Node, modules)
}

// readKeptVersions returns those that still hold their module back.
func readKeptVersions(ctx context.Context, q inventory.Queryer) ([]plan.KeptVersion, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[plan.KeptVersion], "list the versions that are newer than the mesh's backup", `
SELECT module, node, assigned FROM mesh.kept_versions k
WHERE running = `+runningManifestSQL+` AND assigned = `+assignedManifestSQL+` ORDER BY module, node`)
}

// ForgetKeptVersions ends the hold of a module.
func ForgetKeptVersions(ctx context.Context, tx pgx.Tx, module string) error {
	return work.QueueExec(ctx, tx, "forget the kept versions of module "+module, `DELETE FROM mesh.kept_versions WHERE module = $1`, module)
}
