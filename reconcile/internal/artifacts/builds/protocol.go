package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// builderUpgradeGrace is how long after a controller's start the builds that it found queued wait for a builder of its protocol.
// An upgrade replaces the builders right after the controller.
const builderUpgradeGrace = 10 * time.Minute

func describeOutdatedBuilder(node string) string {
	return "the builder on " + node + " is of another release than the controller, and builds only Mesh's upgrade"
}

// handleProtocolRefusal queues a job again if a builder has refused its protocol, or fails the build if no builder has this one.
// For any other result it returns false, and the caller records the result.
func (b *Builds) handleProtocolRefusal(ctx context.Context, builder string, result schema.Result) (handled bool, _ error) {
	if result.Error == nil {
		return false, nil
	}
	unparsed := result.Error.Reason == schema.ReasonMalformedJob // a builder rejects the fields of a later protocol
	if !unparsed && result.Error.Reason != schema.ReasonBuilderOutdated {
		return false, nil
	}
	builders, known, err := b.connectedBuilders(ctx)
	if err != nil {
		return false, err
	}
	if unparsed && known && slices.Contains(builders.current, builder) {
		return false, nil
	}
	defer b.progress.notifyBuildEnded()
	err = b.host.Transact(ctx, func(tx pgx.Tx) error {
		var requested time.Time
		err := tx.QueryRow(ctx, `
UPDATE mesh.builds SET published_at = NULL, refusals = refusals + 1
WHERE id = $1 AND outcome = '' AND cancelled_at IS NULL RETURNING requested_at`, result.ID).Scan(&requested)
		handled = err == nil
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		if err != nil {
			return err
		}
		now := b.host.Clock.Now()
		awaitsUpgrade := requested.Before(b.startedAt) && now.Sub(b.startedAt) < builderUpgradeGrace
		if !known || len(builders.current) > 0 || awaitsUpgrade {
			return b.host.Work.Enqueue(ctx, tx, workPublish, result.ID, now.Add(reofferDelay))
		}
		return b.failBuild(ctx, tx, result.ID, schema.BuildError{
			Reason: schema.ReasonBuilderOutdated, Message: describeOutdatedBuilder(builder), Remedy: compose.UpgradeCommands(builderModule, builder),
		})
	})
	if err != nil {
		return false, fmt.Errorf("handle the refusal of build %s by the builder on %s: %w", result.ID, builder, err)
	}
	return handled, nil
}

// builderNodes lists the nodes of the connected builders, once for each worker.
type builderNodes struct {
	current  []string // of this controller's protocol
	outdated []string
}

// connectedBuilders lists the builders that are connected to the broker. known is false if there are none, or
// if the broker's connection list does not yet include them all.
func (b *Builds) connectedBuilders(ctx context.Context) (builders builderNodes, known bool, _ error) {
	consumers := b.Consumers(ctx)
	if consumers == 0 {
		return builders, false, nil
	}
	connections, err := b.config.Admin.ListConnections(ctx)
	if err != nil {
		return builders, false, err
	}
	for _, connection := range connections {
		node, isBuilder := strings.CutPrefix(connection.User, bus.BuilderName(""))
		if !isBuilder || !connection.Consumes() {
			continue
		}
		consumers--
		if connection.SharesProtocol() {
			builders.current = append(builders.current, node)
		} else {
			builders.outdated = append(builders.outdated, node)
		}
	}
	return builders, b.unlisted.listIsComplete(consumers, time.Now()) && len(builders.current)+len(builders.outdated) > 0, nil
}
