package builds

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// All builders read one queue. A job reaches a builder that can run its steps because the others decline it,
// and the controller sends it again. The package comment gives the reasons.

// reofferDelay is the pause before a job is sent again after a builder has declined it repeatedly. That happens
// while the builders that have not declined it are busy.
const reofferDelay = 2 * time.Second

func requiredPlatforms(job schema.Job) []string {
	if job.Targets == nil {
		return nil
	}
	return job.Targets.Required
}

// adaptTargetsToBuilders completes the job's targets for the connected builders. If some of them cannot parse
// targets, it removes the targets where that is harmless, and otherwise returns those builders' nodes.
func adaptTargetsToBuilders(ctx context.Context, q inventory.Queryer, job *schema.Job, builders builderConnections) (outdated []string, _ error) {
	targets := job.Targets
	if targets == nil {
		return nil, nil
	}
	var all, willing []string // platforms of all connected builders, and of those that have not declined
	err := q.QueryRow(ctx, `
SELECT array_agg(DISTINCT platform), array_agg(DISTINCT platform) FILTER (WHERE name <> ALL(coalesce($2::text[], '{}')))
FROM mesh.nodes WHERE name = ANY($1)`, slices.Collect(maps.Keys(builders)), slices.Collect(maps.Keys(targets.Declined))).Scan(&all, &willing)
	if err != nil {
		return nil, fmt.Errorf("list the platforms of the connected builders: %w", err)
	}
	if outdated = builders.lacking(bus.FeaturePlatforms); len(outdated) == 0 {
		targets.Native = len(targets.Required) == 1 && slices.Contains(willing, targets.Required[0])
		return nil, nil
	}
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	current, built := manifests[job.Module]
	losesPlatform := slices.ContainsFunc(without(targets.Required, all), func(platform string) bool {
		return built && schema.ArtifactsRunOn(current.Document.Artifacts, platform)
	})
	harmless := len(all) == 1 && slices.Contains(targets.Required, all[0]) && !losesPlatform
	if !harmless && job.Module != builderModule && (!built || hasPlatforms(current.Document.Artifacts)) { // a builder can always build its upgrade
		return outdated, nil
	}
	job.Targets = nil
	for _, artifact := range current.Document.Artifacts {
		if len(artifact.Variants) > 0 {
			job.Current = nil // an old builder cannot parse that manifest
		}
	}
	return nil, nil
}

// hasPlatforms reports whether a builder's platform affects any of the artifacts.
func hasPlatforms(artifacts map[string]schema.Built) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(artifacts)), func(b schema.Built) bool {
		return b.Kind == schema.KindBundle || b.Kind == schema.KindImage
	})
}

// offerDeclinedJobAgain queues a job again if its builder declined it and another builder may not. Otherwise it
// returns false, and the caller records the result.
func (b *Builds) offerDeclinedJobAgain(ctx context.Context, builder string, result schema.Result) (offered bool, _ error) {
	if result.Error == nil || result.Error.Reason != schema.ReasonPlatformUnavailable {
		return false, nil
	}
	builders, known, err := b.connectedBuilders(ctx)
	if err != nil {
		return false, err
	}
	err = b.host.Transact(ctx, func(tx pgx.Tx) error {
		var targets schema.Targets
		err := tx.QueryRow(ctx, `
SELECT job->'targets' FROM mesh.builds WHERE id = $1 AND outcome = '' AND cancelled_at IS NULL AND job ? 'targets' FOR UPDATE`, result.ID).Scan(&targets)
		if errors.Is(err, pgx.ErrNoRows) {
			offered = false
			return nil
		}
		if err != nil {
			return err
		}
		if targets.Declined == nil {
			targets.Declined = map[string]int{}
		}
		targets.Declined[builder]++
		offered = !known || slices.ContainsFunc(slices.Collect(maps.Keys(builders)), func(node string) bool { return targets.Declined[node] == 0 })
		if !offered {
			return nil
		}
		_, err = tx.Exec(ctx, `
UPDATE mesh.builds SET job = jsonb_set(job, '{targets}', $2), published_at = NULL, started_at = NULL, builder = '' WHERE id = $1`, result.ID, targets)
		if err != nil {
			return err
		}
		var at time.Time
		if targets.Declined[builder] > 1 {
			at = b.host.Clock.Now().Add(reofferDelay)
		}
		return b.host.Work.Enqueue(ctx, tx, workPublish, result.ID, at)
	})
	if err != nil {
		return false, fmt.Errorf("offer build %s to another builder: %w", result.ID, err)
	}
	return offered, nil
}
