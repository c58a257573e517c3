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
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// Adopt stores the declaration that a node runs, and that the restored mesh lacks, as the node's last one. The node still needs a
// push, to learn the new epoch. Declarations have no assignments, so a module gets its desired one if it runs as desired, and otherwise
// that of last.
func (d *Delivery) Adopt(ctx context.Context, tx pgx.Tx, last Pushed, running schema.Declaration) error {
	isReported := running.Node == last.Node && running.Generation == recovery.RunningGeneration(last.Report)
	if !isReported || pki.VerifyDeclaration(d.config.Key.Public().(ed25519.PublicKey), running) != nil {
		return &api.Error{Code: api.CodeConflict, Message: "its declaration is not the one that it has reported, or is not signed by this mesh"}
	}
	desired, err := ReadComposed(ctx, tx, last.Node)
	if err != nil {
		return err
	}
	adopted := splice.State{Declaration: running}
	for module := range running.Modules {
		adopted = adopted.WithAssignment(last.State, module)
		if splice.SameModule(desired, adopted, module) {
			adopted = adopted.WithAssignment(desired, module)
		}
	}
	if err := RecordWith(ctx, tx, running, adopted.Assignments, "recovery"); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "mark node "+last.Node+" as needing a push",
		`UPDATE mesh.node_state SET pushed_hash = '' WHERE node = $1`, last.Node)
}

// KeptVersion is a replica that was added, changed or removed after the backup from which the mesh was recovered. The desired state
// is older, so pushes hold the module back until it is deployed, or another build is assigned to that node.
type KeptVersion struct {
	Module, Node string
	Assigned     string // the digest of the desired manifest, or ""
}

// Blocked explains the hold.
func (k KeptVersion) Blocked() api.Blocked {
	return api.Blocked{
		Module: k.Module, Reason: NewerThanBackup, Message: "it was changed on " + k.Node + " after the backup that the mesh was recovered from",
		Remedy: "deploy its commit again; or repeat its other changes, and replace it: mesh deploy " + k.Module + " --retry",
	}
}

// The manifests of the module and node in row k.
const (
	runningManifestSQL  = `coalesce((SELECT version->>'manifest' FROM mesh.replicas r WHERE (r.module, r.node) = (k.module, k.node)), '')`
	assignedManifestSQL = `coalesce((SELECT coalesce(a.pinned, m.digest) FROM mesh.assignments a JOIN mesh.manifests m USING (module)
  WHERE (a.module, a.node) = (k.module, k.node)), '')`
)

// KeepVersions holds modules back at their present manifest on a node, unless the desired state has them as the adopted one does.
func KeepVersions(ctx context.Context, tx pgx.Tx, adopted splice.State, modules []string) error {
	desired, err := ReadComposed(ctx, tx, adopted.Node)
	if err != nil {
		return err
	}
	modules = slices.DeleteFunc(slices.Clone(modules), func(module string) bool {
		return splice.SameModule(desired, adopted, module)
	})
	return store.Exec(ctx, tx, "record the versions that node "+adopted.Node+" keeps", `
INSERT INTO mesh.kept_versions (module, node, running, assigned)
SELECT module, node, `+runningManifestSQL+`, `+assignedManifestSQL+` FROM (SELECT unnest($2::text[]) AS module, $1::text AS node) k
ON CONFLICT (module, node) DO UPDATE SET running = excluded.running, assigned = excluded.assigned`, adopted.Node, modules)
}

// ReadKeptVersions returns those that still hold their module back.
func ReadKeptVersions(ctx context.Context, q inventory.Queryer) ([]KeptVersion, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[KeptVersion], "list the versions that are newer than the mesh's backup", `
SELECT module, node, assigned FROM mesh.kept_versions k
WHERE running = `+runningManifestSQL+` AND assigned = `+assignedManifestSQL+` ORDER BY module, node`)
}

// ForgetKeptVersions ends the hold of a module.
func ForgetKeptVersions(ctx context.Context, tx pgx.Tx, module string) error {
	return work.QueueExec(ctx, tx, "forget the kept versions of module "+module, `DELETE FROM mesh.kept_versions WHERE module = $1`, module)
}
