package registries

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// workCopy is the kind of work queue item that copies content between registries. Its key is the target
// registry's name.
const workCopy = "registry.copy"

// activateRegistry makes a node's registry the active one and recomposes all declarations.
func (r *Registries) activateRegistry(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	if err := inventory.UseRegistry(ctx, tx, node); err != nil {
		return err
	}
	err := c.Events.Publish(ctx, tx, extension.Event{
		Type: "registry.moved", Subject: extension.Resource{Type: "registry", ID: inventory.Registry{Node: node}.Name()},
	})
	if err != nil {
		return err
	}
	return inventory.InvalidateAll(ctx, c, tx)
}

// runRegistryCopy runs or resumes the copy to the named registry and stores its outcome.
func (r *Registries) runRegistryCopy(ctx context.Context, run *extension.Run, name string) (string, error) {
	known, err := inventory.Registries(ctx, run.Store)
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(known, func(r inventory.Registry) bool { return r.Name() == name })
	if at < 0 {
		return extension.Done, nil // the registry has been removed
	}
	job, err := readRegistryCopyStatus(ctx, run.Store, known[at].Node)
	if err != nil || job == nil || job.State == api.CopyDone {
		return extension.Done, err
	}
	c := &registryCopy{Registries: r, run: run, job: *job, to: known[at]}
	if err := c.copyOrMoveRegistry(ctx); errors.Is(err, errSuperseded) {
		return extension.Done, nil
	} else if err != nil {
		c.job.State, c.job.Message = api.CopyWaiting, err.Error()
		if ctx.Err() == nil {
			_ = c.saveCopyProgress(ctx) // best effort: the next attempt records the error again
		}
		return "", err
	}
	c.job.State, c.job.Message = api.CopyDone, ""
	return extension.Done, c.saveCopyProgress(ctx)
}

// registryCopy is one attempt to copy all content to a target registry. For `mesh registry move`, the attempt
// also switches the mesh to the target.
type registryCopy struct {
	*Registries
	run *extension.Run
	job copyRow
	to  inventory.Registry
}

// errSuperseded stops copying to a registry because an operator has since requested another copy. The
// reconciler starts the new copy on its next run.
var errSuperseded = errors.New("registry copy superseded by a newer request")

// copyOrMoveRegistry copies content to the target registry. For `mesh registry move`, it then activates the target and
// copies again, to pick up content published just before the switch. A move that was interrupted after the
// switch resumes with that second copy.
func (c *registryCopy) copyOrMoveRegistry(ctx context.Context) error {
	c.job.State, c.job.Message = api.CopyCopying, ""
	switch {
	case !c.job.Use:
		return c.copyFromActiveRegistry(ctx)
	case c.job.source == c.to.Node:
		return c.recordContentMissingFromTarget(ctx)
	case !c.to.InUse:
		if err := c.copyAndActivateTarget(ctx); err != nil {
			return fmt.Errorf("the mesh still uses %s: %w", c.job.From, err)
		}
	}
	if err := c.copyMissingContent(ctx, true); err != nil {
		return fmt.Errorf("the mesh uses %s now, but the final copy from %s failed (skip it with mesh registry move --to %s --lost): %w",
			c.to.Name(), c.job.From, flagValueForRegistry(c.to), err)
	}
	return nil
}

// copyFromActiveRegistry copies the content of the registry that the mesh is using to the destination, c.to.
// If the mesh switches to a third registry during the copy, that registry's content is copied too.
func (c *registryCopy) copyFromActiveRegistry(ctx context.Context) error {
	for {
		used, err := inventory.RegistryInUse(ctx, c.run.Store)
		if err != nil {
			return err
		}
		if used.Node == c.to.Node {
			return errSuperseded
		}
		c.job.source, c.job.From = used.Node, used.Name()
		if err := c.copyMissingContent(ctx, false); err != nil {
			return err
		}
		if current, err := inventory.RegistryInUse(ctx, c.run.Store); err != nil || current.Node == used.Node {
			return err
		}
	}
}

// copyAndActivateTarget copies until the target has all required content, then makes it the active registry.
func (c *registryCopy) copyAndActivateTarget(ctx context.Context) error {
	if err := c.copyMissingContent(ctx, false); err != nil {
		return err
	}
	for {
		needed, err := readRequiredContent(ctx, c.run.Context, c.run.Store)
		if err != nil {
			return err
		}
		if err := c.copyMissingContent(ctx, false); err != nil { // pick up content published during the previous copy
			return err
		}
		missing, err := c.findMissingContent(ctx, c.to, needed)
		if err != nil {
			return err
		}
		if len(missing) > 0 {
			return fmt.Errorf("%s is missing required content: %s; "+
				"rebuild it with mesh build MODULE, or continue without it with mesh registry move --to %s --lost",
				c.job.From, strings.Join(missing, "; "), flagValueForRegistry(c.to))
		}
		if switched, err := c.trySwitchRegistry(ctx, needed); err != nil || switched {
			return err
		}
	}
}

// trySwitchRegistry makes the target registry the active one. The caller must have checked that the target
// contains everything in verifiedContent. If the mesh now needs content that is not in verifiedContent,
// trySwitchRegistry returns false and does not switch.
func (c *registryCopy) trySwitchRegistry(ctx context.Context, verifiedContent map[string]string) (switched bool, err error) {
	err = c.run.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockRegistryMoves(ctx, tx); err != nil {
			return err
		}
		current, err := readRegistryCopyStatus(ctx, tx, c.to.Node)
		if err != nil {
			return err
		}
		if current == nil || !current.Asked.Equal(c.job.Asked) {
			return errSuperseded
		}
		// Prevent new module manifests from being recorded until this transaction commits. Any manifest
		// recorded after that is copied to the new registry by copyPublishedModule.
		if err := inventory.FreezeManifests(ctx, tx); err != nil {
			return err
		}
		neededNow, err := readRequiredContent(ctx, c.run.Context, tx)
		if err != nil {
			return err
		}
		for reference := range neededNow {
			if _, seen := verifiedContent[reference]; !seen {
				return nil
			}
		}
		switched = true
		return c.activateRegistry(ctx, c.run.Context, tx, c.to.Node)
	})
	return switched, err
}

// copyMissingContent copies all content that the target registry lacks. keepTags preserves the target's existing
// tags.
func (c *registryCopy) copyMissingContent(ctx context.Context, keepTags bool) error {
	from, err := inventory.RegistryOf(ctx, c.run.Store, c.job.source)
	if err != nil {
		return err
	}
	if from == nil {
		return fmt.Errorf("source registry %s no longer exists", c.job.From)
	}
	progress, err := c.copyRegistryContent(ctx, *from, c.to, registry.ReplicationOptions{KeepTags: keepTags, Progress: c.newThrottledProgressSaver(ctx)})
	c.updateProgress(progress)
	return err
}

// progressInterval is how often copy progress is saved to the database.
const progressInterval = time.Second

func (c *registryCopy) newThrottledProgressSaver(ctx context.Context) func(registry.Replication) {
	last := time.Now()
	return func(progress registry.Replication) {
		if time.Since(last) < progressInterval {
			return
		}
		last = time.Now()
		c.updateProgress(progress)
		if err := c.saveCopyProgress(ctx); err != nil && ctx.Err() == nil {
			c.config.Log.Debug("failed to save registry copy progress", "registry", c.to.Name(), "error", err)
		}
	}
}

func (c *registryCopy) updateProgress(progress registry.Replication) {
	c.job.Done, c.job.Total, c.job.Missing = progress.Done, progress.Total, progress.Missing
	c.job.Bytes = max(c.job.Bytes, progress.Bytes)
}

func (c *registryCopy) saveCopyProgress(ctx context.Context) error {
	return c.run.Tx(ctx, func(tx pgx.Tx) error {
		return store.Exec(ctx, tx, fmt.Sprintf("save progress of the copy to registry %q", c.to.Name()), `
UPDATE mesh.registry_copies SET state = $2, done = $3, total = $4, bytes = $5, message = left($6, 2000), missing = coalesce($7::text[], '{}'),
  source = $9, completed_at = CASE WHEN $2 = 'done' THEN mesh.mesh_now() ELSE completed_at END
WHERE node = $1 AND asked_at = $8`,
			c.to.Node, c.job.State, c.job.Done, c.job.Total, c.job.Bytes, c.job.Message, c.job.Missing, c.job.Asked, c.job.source)
	})
}

// recordContentMissingFromTarget checks the target registry for the content that the mesh needs, and lists
// anything absent in c.job.Missing. It is used when the mesh switches registries without copying from the old
// one.
func (c *registryCopy) recordContentMissingFromTarget(ctx context.Context) error {
	needed, err := readRequiredContent(ctx, c.run.Context, c.run.Store)
	if err != nil {
		return err
	}
	c.job.Total = len(needed)
	if c.job.Missing, err = c.findMissingContent(ctx, c.to, needed); err != nil {
		return err
	}
	c.job.Done = c.job.Total
	return nil
}

// copyRegistryContent copies content from one of the mesh's registries to another.
func (r *Registries) copyRegistryContent(ctx context.Context, from, to inventory.Registry, options registry.ReplicationOptions) (registry.Replication, error) {
	source, err := r.newClient(from, append(pullPermissions(), registry.Access{Repository: registry.WholeRegistry, Actions: []string{registry.ActionList}}))
	if err != nil {
		return registry.Replication{}, err
	}
	defer source.Close()
	target, err := r.newClient(to, pushAccess())
	if err != nil {
		return registry.Replication{}, err
	}
	defer target.Close()
	if _, err := target.Tags(ctx, "modules/none"); err != nil { // check that the target is reachable before the expensive scan of the source
		return registry.Replication{}, fmt.Errorf("%s is unavailable: %w", to.Name(), err)
	}
	return source.Replicate(ctx, target, options)
}

// deleteRegistryCopyRecords deletes the records of all registry-to-registry copy jobs after a restore from
// backup. The records are obsolete, because a restore replaces the source registry.
func deleteRegistryCopyRecords(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return store.Exec(ctx, tx, "delete the status of registry copy jobs", `DELETE FROM mesh.registry_copies`)
}
