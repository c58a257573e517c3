package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// reasonOutdated is the failure reason used when a connected builder is too old to parse the build job. The
// module is not marked as failed, so `mesh build --behind` tries it again.
const reasonOutdated = "BuilderOutdated"

// adaptJobToBuilderVersions ensures that every connected builder can parse a build job, since any of them may
// receive it. It reports whether to publish the job now.
//
// Old builders reject unknown fields. While an old builder is connected, newer optional fields are dropped
// from the job, so that the builder can still build its own upgrade. If the job requires a newer field, the
// build fails and tells the user to upgrade the builder.
func (b *Builds) adaptJobToBuilderVersions(ctx context.Context, run *extension.Run, job *schema.Job) (bool, error) {
	required, err := requiredBuilderFeatures(ctx, run.Store, *job)
	if err != nil {
		return false, err
	}
	if len(required) == 0 && job.Access == nil && len(job.Platforms) == 0 {
		return true, nil
	}
	outdated, known, err := b.nodesWithOutdatedBuilder(ctx)
	if err != nil || len(outdated) == 0 {
		return known, err
	}
	if len(required) == 0 {
		job.Access, job.Platforms = nil, nil
		return true, nil
	}
	defer b.progress.notifyBuildEnded()
	return false, b.host.Transact(ctx, func(tx pgx.Tx) error {
		return b.failBuild(ctx, tx, job.ID, schema.BuildError{
			Reason:  reasonOutdated,
			Message: fmt.Sprintf("the builder on %s is too old for %s", strings.Join(outdated, ", "), strings.Join(required, ", ")),
			Remedy:  builderUpgradeCommand(outdated...),
		})
	})
}

func builderUpgradeCommand(nodes ...string) string {
	return "mesh build " + builderModule + " && mesh push " + strings.Join(nodes, " ")
}

// requiredBuilderFeatures lists the build options and module.json fields that the job uses and that older
// builders reject.
func requiredBuilderFeatures(ctx context.Context, q inventory.Queryer, job schema.Job) ([]string, error) {
	var required []string
	if job.Environment != "" {
		required = append(required, "environments")
	}
	if job.NoCache {
		required = append(required, "--no-cache")
	}
	if ready, err := hasTable(ctx, q, sourcesTable); err != nil || !ready {
		return required, err
	}
	var module schema.Module
	err := q.QueryRow(ctx, `
SELECT s.document FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
WHERE r.url = $1 AND r.ref = $2 AND s.path = $3 AND s.state <> 'removed' AND s.document IS NOT NULL`,
		catalogue.SourceKey(job.Repository, job.Environment), job.Ref, job.Path).Scan(&module)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, fmt.Errorf("read module.json from the catalogue for build %s: %w", job.ID, err)
	}
	return append(required, module.NewFields()...), nil
}

// nodesWithOutdatedBuilder returns the nodes whose builder is too old to support BuildKit
// ([bus.FeatureApplications]). It checks only builders that are connected to the broker. known is false if
// there are none, or if the broker's connection list does not yet include them all.
func (b *Builds) nodesWithOutdatedBuilder(ctx context.Context) (nodes []string, known bool, _ error) {
	consumers := b.Consumers(ctx)
	if consumers == 0 {
		return nil, false, nil
	}
	connections, err := b.config.Admin.ListConnections(ctx)
	if err != nil {
		return nil, false, err
	}
	for _, connection := range connections {
		node, isBuilder := strings.CutPrefix(connection.User, bus.BuilderName(""))
		if !isBuilder || !connection.Consumes() {
			continue
		}
		consumers--
		if !connection.HasFeature(bus.FeatureApplications) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), consumers <= 0, nil
}
