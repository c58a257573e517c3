package retention

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// retryWindow is how long registry errors are retried before the retention run fails.
const retryWindow = time.Hour

// retentionStep holds the state for one step of a retention run.
type retentionStep struct {
	*extension.Run
	*retentionRun
	client *registry.Client
}

// advanceRetentionRun advances a retention run until it finishes or needs an operator's confirmation.
func (r *Retention) advanceRetentionRun(ctx context.Context, run *extension.Run, id string) (string, error) {
	steps := map[string]func(*retentionStep, context.Context) error{
		api.RetentionLooking: (*retentionStep).scanRegistry, api.RetentionDeleting: (*retentionStep).deleteNextBatch,
		api.RetentionCollecting: (*retentionStep).collectGarbageAndFinish,
	}
	for {
		found, err := readRetentionRun(ctx, run.Store, id)
		if err != nil || found == nil {
			return extension.Done, err
		}
		if (r.config.Automatic && found.AskedBy == "") || len(found.erases) > 0 {
			steps[api.RetentionPlanned] = (*retentionStep).confirmPlan
		}
		if steps[found.State] == nil {
			return extension.Done, nil
		}
		s := &retentionStep{Run: run, retentionRun: found}
		// The mesh may switch registries during a retention run, so create a new client for each step. The
		// planned deletions stay valid after a switch, because the same content is unneeded in either
		// registry.
		if s.client, err = r.config.Registry(ctx, run.Store); err == nil {
			err = steps[found.State](s, ctx)
			s.client.Close()
		} else if !store.Unreachable(err) {
			err = wrapRegistryError(err)
		}
		if errors.Is(err, errConcurrentDelete) {
			return extension.SyncAgain, nil
		}
		if err := s.handleStepError(ctx, err); err != nil {
			return "", err
		}
	}
}

// registryError is a registry failure that is stored with the retention run and shown to the operator. The
// failed step is retried unless the permanent field is set.
type registryError struct {
	error
	permanent bool
}

func (e registryError) Unwrap() error { return e.error }

func wrapRegistryError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, registry.ErrUnsupported):
		return registryError{fmt.Errorf("deletion is disabled in the registry; set storage.delete.enabled to true in its configuration: %w", err), true}
	}
	return registryError{err, false}
}

// handleStepError records a registry error in the retention run. It normally returns err, so that the step is
// retried.
//
// It instead marks the run as failed and returns nil in three cases: the error is permanent, retryWindow has
// passed, or an operator is waiting for the registry scan.
func (s *retentionStep) handleStepError(ctx context.Context, err error) error {
	var regErr registryError
	if ctx.Err() != nil || !errors.As(err, &regErr) {
		return err
	}
	state, since := s.State, s.AskedAt
	if !s.started.IsZero() {
		since = s.started
	}
	operatorWaits := state == api.RetentionLooking && s.AskedBy != ""
	if regErr.permanent || operatorWaits || s.Clock.Now().Sub(since) > retryWindow {
		state, err = api.RetentionFailed, nil
	}
	return errors.Join(err, s.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.retentions SET state = $2, trouble = $3 WHERE id = $1`, s.ID, state, regErr.Error())
		return err
	}))
}

// setState saves the retention run's new state. It also clears the run's error message, unless one of its
// deletions failed: the operator needs to see why.
func (s *retentionStep) setState(ctx context.Context, tx pgx.Tx, state string, freed *api.Freed) error {
	return store.Exec(ctx, tx, "update state of retention run "+s.ID, `
UPDATE mesh.retentions SET state = $2, freed = $3,
  trouble = CASE WHEN EXISTS (SELECT FROM mesh.retention_items WHERE retention = id AND state = 'failed') THEN trouble ELSE '' END
WHERE id = $1`, s.ID, state, freed)
}

// errConcurrentDelete means that another retention run deleted content while this one was scanning the
// registry. The scan may have missed parts of an image index or a module.
var errConcurrentDelete = errors.New("the registry changed during the scan")

// scanRegistry lists the registry's content, then computes and stores the retention plan.
func (s *retentionStep) scanRegistry(ctx context.Context) error {
	var started time.Time
	if err := s.Store.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&started); err != nil {
		return err
	}
	contents, dangling, err := s.client.Contents(ctx, "modules/", "carried/")
	if err != nil {
		return wrapRegistryError(err)
	}
	unnamed, offlineOnly, err := s.collectGarbage(ctx, true)
	if err != nil {
		return err
	}
	images, err := readImagesByManifest(ctx, s.Store, s.client, contents)
	if err != nil {
		return err
	}
	facts := Facts{Contents: contents, Images: images}
	// Read the builds in progress first, and the referenced digests second. A build that finishes in between
	// is then seen by at least one of the reads, so its artifacts are not deleted.
	if facts.Building, err = s.modulesBeingBuilt(ctx, started); err != nil {
		return err
	}
	return s.Tx(ctx, func(tx pgx.Tx) error {
		// Serialise registry scans, because each one rewrites the mesh.unneeded table.
		if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.unneeded'))`); err != nil {
			return err
		}
		if facts.Named, err = readReferencedDigests(ctx, s.Context, tx, s.Keep); err != nil {
			return registryError{error: err} // only a registryError is stored and shown to the operator, so wrap this error in one
		}
		if err := checkLostManifests(dangling, facts.Named); err != nil {
			return err
		}
		if facts.Since, err = readWhenContentBecameUnneeded(ctx, tx); err != nil {
			return err
		}
		if err := tx.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&facts.Now); err != nil {
			return err
		}
		plan := Make(facts, Rules{Grace: s.gracePeriod(), Carried: s.Carried})
		selected, spared, err := s.splitPlan(ctx, tx, plan)
		if err != nil {
			return err
		}
		summary := selected.Summary(s.gracePeriod())
		summary.Unnamed, summary.ByHand = unnamed, offlineOnly
		return saveRetentionPlan(ctx, tx, s.ID, slices.Concat(selected, spared), summary)
	})
}

// checkLostManifests returns an error if a manifest that the mesh needs is missing from the registry.
// Retention must stop in that case: the manifest's images would look unused and be deleted, and there may be
// no other copy.
func checkLostManifests(dangling []registry.Tag, referenced map[string]string) error {
	needed := map[string]string{} // reason for retaining each digest, keyed by the digest's registry.ContentTag
	for digest, reason := range referenced {
		if reason != api.StaysRecent {
			needed[registry.ContentTag(digest)] = reason
		}
	}
	for _, tag := range dangling {
		if reason := needed[tag.Name]; reason != "" {
			err := fmt.Errorf("nothing is deleted, because the registry has lost %s:%s, which is needed (reason: %s); rebuild it with mesh build MODULE",
				tag.Repository, tag.Name, reason)
			return registryError{err, true}
		}
	}
	return nil
}

// modulesBeingBuilt returns the modules with a build in progress.
//
// It returns errConcurrentDelete if a retention run has deleted registry content since the given time. The
// caller's view of the registry is then out of date.
func (s *retentionStep) modulesBeingBuilt(ctx context.Context, since time.Time) (building []string, err error) {
	err = s.Tx(ctx, func(tx pgx.Tx) error {
		if err := builds.HoldRequests(ctx, tx); err != nil { // taking this lock also waits for a running batch of deletions to commit
			return err
		}
		var deleted bool
		if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.retentions WHERE deleted_at >= $1)`, since).Scan(&deleted); err != nil {
			return err
		}
		if deleted {
			return errConcurrentDelete
		}
		building, err = builds.ModulesBeingBuilt(ctx, tx, time.Time{})
		return err
	})
	return building, err
}

// collectGarbage asks the registry to free unreferenced blobs, or only to count them if dryRun is set.
// offlineOnly is true if the registry cannot collect garbage while it is running.
func (s *retentionStep) collectGarbage(ctx context.Context, dryRun bool) (freed api.Freed, offlineOnly bool, err error) {
	// A running build may have found one of a deleted manifest's blobs in the registry, and skipped its upload.
	building, err := builds.OldestUnfinishedAge(ctx, s.Store)
	if err != nil {
		return api.Freed{}, false, err
	}
	if building > 0 {
		building += batchLimit // the registry counts from the arrival of the request
	}
	for run := int64(0); ; {
		response, err := s.client.CollectOrphans(ctx, max(s.gracePeriod(), registry.MinGrace), max(s.gracePeriod(), building), dryRun, run)
		switch {
		case errors.Is(err, registry.ErrUnsupported):
			return api.Freed{}, true, nil
		case response.Error != "":
			return api.Freed{}, false, registryError{err, true}
		case err != nil:
			return api.Freed{}, false, wrapRegistryError(err)
		case !response.Running:
			return api.Freed(response.Collected), false, nil
		}
		run = response.ID
	}
}

func (s *retentionStep) collectGarbageAndFinish(ctx context.Context) error {
	freed, offlineOnly, err := s.collectGarbage(ctx, false)
	if err != nil {
		return err
	}
	result := &freed
	if offlineOnly {
		result = nil
	}
	return s.Tx(ctx, func(tx pgx.Tx) error { return s.setState(ctx, tx, api.RetentionDone, result) })
}

// Registry content is deleted in batches, one per database transaction. A batch blocks build requests while
// it runs, so these limits keep it short.
const (
	batchItems = 200
	batchTime  = 2 * time.Second  // a batch starts no further deletion once it has run this long
	batchLimit = 10 * time.Second // timeout of a whole batch; must be below PostgreSQL's idle-in-transaction timeout
)

// pendingDeletion is an OCI manifest that a retention run has yet to delete.
type pendingDeletion struct {
	Position           int
	Repository, Digest string
	Earlier            []string
}

// deleteNextBatch deletes the next group of manifests in the retention plan, or moves on to garbage
// collection if none remain.
func (s *retentionStep) deleteNextBatch(ctx context.Context) error {
	var failure error
	err := s.Tx(ctx, func(tx pgx.Tx) error {
		if err := builds.HoldRequests(ctx, tx); err != nil {
			return err
		}
		building, err := builds.ModulesBeingBuilt(ctx, tx, s.started)
		if err != nil {
			return err
		}
		items, err := store.Rows(ctx, tx, pgx.RowToStructByPos[pendingDeletion], "load pending deletions for retention run "+s.ID, `
SELECT position, repository, digest, earlier FROM mesh.retention_items WHERE retention = $1 AND state = '' ORDER BY position LIMIT $2`, s.ID, batchItems)
		if err != nil {
			return err
		}
		if len(items) == 0 {
			return s.setState(ctx, tx, api.RetentionCollecting, nil)
		}
		if needed, err := s.abortIfReferenced(ctx, tx, items, building); err != nil || needed {
			return err
		}
		var states []string
		var refusal string
		states, refusal, failure = s.deleteBatch(ctx, items, building)
		return recordDeletions(ctx, tx, s.ID, items[:len(states)], states, refusal)
	})
	if err != nil {
		return err
	}
	return wrapRegistryError(failure)
}

// abortIfReferenced cancels all remaining deletions if an OCI manifest in items is in use again, and reports
// whether it did. For example, a module setting may have started naming the manifest after the plan was made.
//
// Skipping just that manifest is not enough, because other deletions may remove content that it needs.
func (s *retentionStep) abortIfReferenced(ctx context.Context, tx pgx.Tx, items []pendingDeletion, building []string) (bool, error) {
	// Block changes to assignments while reading the digests in use. Reservations, declarations and
	// assignments are read by separate queries, so a pinned digest that moved between these tables meanwhile
	// could be missed.
	if err := inventory.FreezeAssignments(ctx, tx); err != nil {
		return false, err
	}
	referenced, err := readReferencedDigests(ctx, s.Context, tx, s.Keep)
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(items, func(it pendingDeletion) bool {
		return referenced[it.Digest] != "" && !isRepositoryUsedByBuild(building, it.Repository) // deleteBatch already skips content used by a build
	}) {
		return false, nil
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.retention_items SET state = 'left' WHERE retention = $1 AND state = ''`, s.ID); err != nil {
		return false, fmt.Errorf("cancel remaining deletions for retention run %s: %w", s.ID, err)
	}
	return true, nil
}

// deleteBatch deletes manifests from the registry until batchTime has elapsed. It returns the state of each
// processed item, and the registry's message for the last refused deletion.
//
// The caller's transaction blocks new builds, so that no build reuses content that is being deleted.
// Cancelling a delete request is unsafe, because the registry might still execute it after builds resume.
// Shutdown therefore does not cancel the request. Only the batchLimit timeout does, because the transaction
// cannot stay open longer.
func (s *retentionStep) deleteBatch(
	shutdownCtx context.Context, items []pendingDeletion, modulesBeingBuilt []string,
) (itemStates []string, lastRefusal string, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(shutdownCtx), batchLimit)
	defer cancel()
	for started := time.Now(); len(itemStates) < len(items) && time.Since(started) < batchTime && shutdownCtx.Err() == nil; {
		it := items[len(itemStates)]
		state := "deleted"
		if isRepositoryUsedByBuild(modulesBeingBuilt, it.Repository) {
			state = "left"
		} else if err := s.deleteFromRegistry(ctx, it); isDeletionRefused(err) {
			state, lastRefusal = "failed", err.Error()
		} else if err != nil {
			return itemStates, lastRefusal, err
		}
		itemStates = append(itemStates, state)
	}
	return itemStates, lastRefusal, nil
}

func (s *retentionStep) deleteFromRegistry(ctx context.Context, it pendingDeletion) error {
	for _, digest := range append(it.Earlier, it.Digest) {
		if err := s.client.DeleteManifest(ctx, it.Repository, digest); err != nil {
			return err
		}
	}
	return nil
}

// isDeletionRefused reports whether the registry refused to delete one particular item. Errors that affect
// every request, such as a rejected token, do not count.
func isDeletionRefused(err error) bool {
	var status *registry.StatusError
	return errors.As(err, &status) && !errors.Is(err, registry.ErrUnsupported) &&
		status.Status < http.StatusInternalServerError && status.Status != http.StatusTooManyRequests && status.Status != http.StatusUnauthorized
}

// recordDeletions stores the outcome of each attempt to delete registry content. It also removes the deleted
// content's rows from mesh.unneeded. If the same content is uploaded again, it therefore gets a full grace
// period before the next deletion.
func recordDeletions(ctx context.Context, tx pgx.Tx, id string, items []pendingDeletion, states []string, refusal string) error {
	positions := make([]int, len(items))
	var deleted []string
	for i, it := range items {
		positions[i] = it.Position
		if states[i] == "deleted" {
			deleted = append(deleted, it.Repository+"@"+it.Digest)
		}
	}
	if err := inventory.ForgetManifests(ctx, tx, deleted); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `
WITH settled AS (
  UPDATE mesh.retention_items i SET state = s.state FROM unnest($2::int[], $3::text[]) AS s (position, state)
  WHERE i.retention = $1 AND i.position = s.position RETURNING i.repository, i.digest, i.state)
DELETE FROM mesh.unneeded u USING settled s WHERE s.state = 'deleted' AND s.repository = u.repository AND s.digest = u.digest`, id, positions, states)
	if err == nil {
		_, err = tx.Exec(ctx, `
UPDATE mesh.retentions SET deleted_at = mesh.mesh_now(), trouble = CASE WHEN $2 <> '' THEN $2 ELSE trouble END WHERE id = $1`, id, refusal)
	}
	if err != nil {
		return fmt.Errorf("record deletion results for retention run %s: %w", id, err)
	}
	return nil
}
