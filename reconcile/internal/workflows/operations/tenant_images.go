package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/internal/artifacts/retention"
)

// The pause after an incomplete erasure grows by erasurePause each time, to about five minutes in all.
const (
	erasureAttempts = 11
	erasurePause    = 5 * time.Second
)

// tenantImages is the progress of the last step of a tenant's deletion, which has the registry delete its modules' builds.
type tenantImages struct {
	Modules  []string  `json:"modules,omitempty"` // empty once the step has ended
	Run      string    `json:"run,omitempty"`     // the retention run in progress
	Attempts int       `json:"attempts,omitempty"`
	Obstacle string    `json:"obstacle,omitempty"` // of the last attempt
	RetryAt  time.Time `json:"retryAt,omitzero"`
	Missed   []string  `json:"missed,omitempty"` // the modules after the last attempt has failed, for a repeated request
}

// eraseImages uses one run for all modules, because each run scans the whole registry.
func (r tenantRunner) eraseImages(ctx context.Context) error {
	images := &r.Images
	if len(images.Modules) == 0 || r.Clock.Now().Before(images.RetryAt) || slices.ContainsFunc(r.Modules, func(m *tenantModule) bool { return !m.Done }) {
		return nil
	}
	switch {
	case !r.DeleteData:
		r.leaveImages("repeat --delete-data")
	case images.Run == "":
		return r.Tx(ctx, func(tx pgx.Tx) (err error) {
			if images.Run, err = retention.StartErasure(ctx, r.Context, tx, r.name(), images.Modules); err != nil {
				return err
			}
			return r.save(ctx, tx)
		})
	default:
		ended, obstacle, err := retention.ReadErasure(ctx, r.Store, images.Run)
		if err != nil {
			return err
		}
		if !ended {
			return nil
		}
		r.recordErasure(obstacle, r.Clock.Now())
	}
	return r.Tx(ctx, func(tx pgx.Tx) error { return r.save(ctx, tx) })
}

func (d *tenantDeletion) recordErasure(obstacle string, now time.Time) {
	switch attempts := d.Images.Attempts + 1; {
	case obstacle == "":
		d.Images = tenantImages{}
	case attempts >= erasureAttempts:
		d.leaveImages(obstacle)
	default:
		d.Images = tenantImages{Modules: d.Images.Modules, Attempts: attempts, Obstacle: obstacle, RetryAt: now.Add(time.Duration(attempts) * erasurePause)}
	}
}

func (d *tenantDeletion) leaveImages(reason string) {
	d.Missed = append(d.Missed, fmt.Sprintf("%s: images in the registry (%s)", strings.Join(d.Images.Modules, ", "), reason))
	d.Images = tenantImages{Missed: d.Images.Modules}
}
