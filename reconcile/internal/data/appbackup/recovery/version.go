package recovery

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/schema"
)

// versionChoice is the version with which a module runs on the data of a backup.
type versionChoice struct {
	ofBackup bool   // instead of the one that it ran
	note     string // for the summary
}

// backupVersion chooses the backup's version. reason may be empty.
func backupVersion(reason string) versionChoice {
	return versionChoice{ofBackup: true, note: "its build, config and secrets are from that time too" + reason}
}

// chooseVersion keeps the version that a module ran if the data of its backup fits that. isNewer is set if the backup is later than
// the mesh's, which may then lack its version.
func (r recoverer) chooseVersion(ctx context.Context, tx pgx.Tx, module string, source api.DataBackup, isNewer bool) (none versionChoice, _ error) {
	record, err := r.Backups.ReadVersion(ctx, tx, module, source.ID)
	if err != nil || record == nil {
		return none, err
	}
	if isNewer {
		return backupVersion(""), nil
	}
	ran := &moduleversion.Record{Module: module}
	if ran.Manifests, err = inventory.Documents(ctx, tx, r.listBuilds(module)); err != nil {
		return none, err
	}
	missing, err := r.Backups.ListMissingImages(ctx, tx, ran)
	if err != nil {
		return none, err
	}
	if len(missing) > 0 {
		return backupVersion(", because the mesh's backup lacks its images"), nil
	}
	if _, isSame := ran.Manifests[record.Manifest]; isSame {
		return none, nil
	}
	return r.chooseBetweenBuilds(ctx, tx, ran, record.Manifest, source)
}

// chooseBetweenBuilds keeps a later build that can start on older data, as it did when it was deployed.
func (r recoverer) chooseBetweenBuilds(
	ctx context.Context, tx pgx.Tx, ran *moduleversion.Record, backedUp string, source api.DataBackup,
) (none versionChoice, _ error) {
	isEarlier, err := store.Value[bool](ctx, tx, "compare the builds of "+ran.Module, `
SELECT coalesce(min(recorded_at) < (SELECT recorded_at FROM mesh.manifest_documents WHERE (module, digest) = ($1, $2)), false)
FROM mesh.manifest_documents WHERE module = $1 AND digest = ANY($3)`, ran.Module, backedUp, slices.Collect(maps.Keys(ran.Manifests)))
	if err != nil {
		return none, err
	}
	deployed := r.data.DeployedData(ran.Module)
	isUnused := func(part api.BackupPart) bool { return survey.IndexOfPart(deployed, part) < 0 }
	redeploy := "; mesh deploy " + ran.Module + " --retry releases the newest"
	switch {
	case isEarlier:
		return backupVersion(", because a later build has written that data than the one that it had returned to"), nil
	case slices.ContainsFunc(slices.Collect(maps.Values(ran.Manifests)), hasReleaseJob):
		return backupVersion(", because the release job of its later build has not run on that data" + redeploy), nil
	case slices.ContainsFunc(source.Parts, isUnused):
		return backupVersion(", because its later build stores its data elsewhere" + redeploy), nil
	}
	return versionChoice{note: "it keeps the build that was deployed since"}, nil
}

func hasReleaseJob(manifest schema.Manifest) bool {
	return slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool { return r.When == schema.WhenRelease })
}

// listBuilds returns the digests that the nodes ran of a module at the time of the mesh's backup.
func (r *Progress) listBuilds(module string) (digests []string) {
	for _, node := range r.Nodes {
		if digest := node.Versions[module].Manifest; digest != "" {
			digests = append(digests, digest)
		}
	}
	return digests
}
