package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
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

// preferNativeBuilder sets [schema.Targets.Native]. It returns false if the connected builders are not known yet.
func (b *Builds) preferNativeBuilder(ctx context.Context, q inventory.Queryer, targets *schema.Targets) (known bool, _ error) {
	if targets == nil {
		return true, nil
	}
	builders, known, err := b.connectedBuilders(ctx)
	if err != nil || !known {
		return false, err
	}
	platforms, err := store.Value[[]string](ctx, q, "list the platforms of the connected builders",
		`SELECT array_agg(platform) FROM mesh.nodes WHERE name = ANY($1)`, builders.notDeclining(*targets))
	if err != nil {
		return false, err
	}
	targets.Native = len(targets.Required) == 1 && slices.Contains(platforms, targets.Required[0])
	return true, nil
}

// notDeclining returns the nodes whose builder has this protocol and has not declined the targets.
func (builders builderNodes) notDeclining(targets schema.Targets) []string {
	return slices.DeleteFunc(slices.Clone(builders.current), func(node string) bool { return targets.Declined[node] > 0 })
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
		offered = !known || len(builders.notDeclining(targets)) > 0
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
