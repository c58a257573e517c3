package builds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// maxLog is the maximum size of a stored build log, in bytes.
const maxLog = 64 << 10

// errRefused marks a build result that failed validation.
var errRefused = errors.New("build result refused")

// handleBuildResultMessage records a build result received from the broker. It rejects messages that do not
// come from a builder or do not match a requested build, and records each rejection. A database error
// requeues the message.
func (b *Builds) handleBuildResultMessage(ctx context.Context, d bus.Delivery) error {
	builder, err := d.Builder()
	if err != nil {
		return b.rejectMessage(ctx, d, err.Error())
	}
	result, err := schema.ParseResult("result", d.Body)
	if err != nil {
		return b.rejectMessage(ctx, d, err.Error())
	}
	if result.ID != d.CorrelationID {
		return b.rejectMessage(ctx, d, fmt.Sprintf("result ID %q does not match correlation ID %q", result.ID, d.CorrelationID))
	}
	switch handled, err := b.handleProtocolRefusal(ctx, builder, *result); {
	case err != nil:
		return requeueErrorWithBackoff(ctx, err)
	case handled:
		return nil
	}
	switch offered, err := b.offerDeclinedJobAgain(ctx, builder, *result); {
	case err != nil:
		return requeueErrorWithBackoff(ctx, err)
	case offered:
		return nil
	}
	if err := b.enforceProvenance(ctx, builder, result, d.Attempts); err != nil {
		return requeueErrorWithBackoff(ctx, err)
	}
	err = b.host.Transact(ctx, func(tx pgx.Tx) error {
		if err := b.Record(ctx, b.host, tx, builder, *result); err != nil {
			return err
		}
		return recordCancelAck(ctx, b.host, tx, result.ID)
	})
	if errors.Is(err, errRefused) {
		return b.rejectMessage(ctx, d, err.Error())
	}
	if err != nil {
		return requeueErrorWithBackoff(ctx, err)
	}
	b.progress.notifyBuildEnded()
	return nil
}

// requeueErrorWithBackoff returns an error that requeues the message. It pauses first if the database is unreachable,
// because every redelivery counts against the queue's delivery limit.
func requeueErrorWithBackoff(ctx context.Context, err error) error {
	if store.Unreachable(err) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return bus.Requeue(err)
}

// rejectMessage records an invalid message and the reason for rejecting it.
func (b *Builds) rejectMessage(ctx context.Context, d bus.Delivery, reason string) error {
	return inventory.Refuse(ctx, b.host.Store, d, rejectionPrefix(d.CorrelationID)+reason)
}

// rejectionPrefix returns the prefix of the message that is stored when a build's result is rejected. Do not
// change it: after a downgrade, the older controller counts rejected results by searching for this prefix.
func rejectionPrefix(id string) string { return "build " + id + ": " }

// failBuildsWithRejectedResults marks a build as failed once the controller has repeatedly rejected its
// result. Otherwise the job would be sent to builders again forever.
func (b *Builds) failBuildsWithRejectedResults(ctx context.Context, tx pgx.Tx) error {
	rows, err := tx.Query(ctx, `
SELECT b.id, max(r.reason) FROM mesh.builds b JOIN mesh.refused_messages r ON r.queue = $1 AND r.correlation_id = b.id
WHERE b.outcome = '' AND b.published_at IS NOT NULL GROUP BY b.id HAVING count(*) >= $2`, bus.BuildResults, bus.DeliveryLimit)
	if err != nil {
		return fmt.Errorf("list rejected build results: %w", err)
	}
	reasonByID := map[string]string{}
	var id, reason string
	if _, err := pgx.ForEachRow(rows, []any{&id, &reason}, func() error { reasonByID[id] = reason; return nil }); err != nil {
		return fmt.Errorf("list rejected build results: %w", err)
	}
	for id, reason := range reasonByID {
		err := b.failBuild(ctx, tx, id, schema.BuildError{
			Reason:  reasonResultsRejected,
			Message: fmt.Sprintf("the build's result was rejected %d times: %s", bus.DeliveryLimit, strings.TrimPrefix(reason, rejectionPrefix(id))),
			Remedy:  "upgrade the builder and controller to the same release, then run mesh build --behind --retry",
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// failBuild records a failure for a build that has no valid result from a builder.
func (b *Builds) failBuild(ctx context.Context, tx pgx.Tx, id string, cause schema.BuildError) error {
	now := b.host.Clock.Now()
	result := schema.Result{Schema: schema.Version, Outcome: schema.OutcomeFailed, Started: now, Ended: now, Error: &cause}
	err := tx.QueryRow(ctx, `SELECT id, repository, path, ref, module FROM mesh.builds WHERE id = $1`, id).
		Scan(&result.ID, &result.Repository, &result.Path, &result.Ref, &result.Module)
	if errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("%w: build %s was never requested", errRefused, id)
	}
	if err != nil {
		return err
	}
	return b.Record(ctx, b.host, tx, "", result)
}

// Record stores the result of a build. The first result wins; later ones for the same ID are ignored.
func (b *Builds) Record(ctx context.Context, c *extension.Context, tx pgx.Tx, builder string, result schema.Result) error {
	var repository, path, outcome string
	var requested time.Time
	var job schema.Job
	var use purpose
	if result.Manifest != nil { // before the build's row, as in [Withdraw]
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
	}
	err := tx.QueryRow(ctx, `SELECT repository, path, outcome, requested_at, job, purpose FROM mesh.builds WHERE id = $1 FOR UPDATE`, result.ID).
		Scan(&repository, &path, &outcome, &requested, &job, &use)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return fmt.Errorf("%w: build %s was never requested", errRefused, result.ID)
	case err != nil:
		return fmt.Errorf("lock the database row of build %s to record its result: %w", result.ID, err)
	case outcome != "":
		return nil
	}
	if result.Outcome == schema.OutcomeRefused && result.Repository == "" && result.Path == "" {
		// The builder could not parse the job, so its result lacks the repository and path. Take them from
		// the build request.
		result.Repository, result.Path = repository, path
	}
	if result.Repository != repository || result.Path != path {
		return fmt.Errorf("%w: build %s was requested for repository %s, path %q, but the result is for repository %s, path %q",
			errRefused, result.ID, repository, path, result.Repository, result.Path)
	}
	if m := result.Manifest; m != nil && (m.Source.Repository != repository || m.Source.Path != path || m.Module != result.Module) {
		return fmt.Errorf("%w: the manifest of build %s does not match the requested source", errRefused, result.ID)
	}
	if err := enforcePermissions(ctx, tx, job, &result); err != nil {
		return err
	}
	switch repeated, err := b.order.repeatIfEarly(ctx, c, tx, result); {
	case err != nil:
		return err
	case repeated:
		return nil
	}
	if err := addCancelReason(ctx, tx, &result); err != nil {
		return err
	}
	if err := storeBuildResult(ctx, tx, builder, result); err != nil {
		return err
	}
	if err := b.cancelOlderPendingBuilds(ctx, c, tx, result, requested); err != nil {
		return err
	}
	failedPromotion := job.Promote != nil && result.Error != nil // the module's source is not broken
	if use != purposeCandidate && !failedPromotion {
		if err := announceFailure(ctx, c, tx, result); err != nil {
			return err
		}
	}
	if err := b.storeManifest(ctx, c, tx, result, requested, use); err != nil {
		return err
	}
	if err := checkTag(ctx, c, tx, job, result); err != nil {
		return err
	}
	return recordImages(ctx, tx, result, requested)
}

func storeBuildResult(ctx context.Context, tx pgx.Tx, builder string, result schema.Result) error {
	stored := result
	stored.Manifest, stored.Log = nil, ""
	log := result.Log
	if len(log) > maxLog {
		log = log[len(log)-maxLog:]
	}
	var artifacts map[string]schema.Built
	if result.Manifest != nil {
		artifacts = result.Manifest.Artifacts
	}
	return store.Exec(ctx, tx, "store the result of build "+result.ID, `
UPDATE mesh.builds SET outcome = $2, result = $3, log = $4, artifacts = $5, digest = $6, commit = $7, tree = $8,
  module = CASE WHEN $9 <> '' THEN $9 ELSE module END, builder = $10, started_at = $11, ended_at = $12,
  recipe = CASE WHEN $13 <> '' THEN $13 ELSE recipe END, recorded_at = mesh.mesh_now()
WHERE id = $1`,
		result.ID, string(result.Outcome), stored, store.SanitizeText(log), artifacts, result.Digest, result.Commit, result.Tree,
		result.Module, builder, result.Started, result.Ended, recipeHashOfResult(result))
}

func recipeHashOfResult(result schema.Result) string {
	if result.Manifest != nil {
		return result.Manifest.Recipe
	}
	return ""
}

// storeManifest stores the manifest in a build result. Unless it is a candidate, it becomes the module's current version.
//
// It ignores the result if a more recently requested build has already produced the current version. It also
// ignores the result if another repository or directory owns the module's name.
func (b *Builds) storeManifest(ctx context.Context, c *extension.Context, tx pgx.Tx, result schema.Result, requested time.Time, use purpose) error {
	succeeded := result.Outcome == schema.OutcomeBuilt || result.Outcome == schema.OutcomeUnchanged
	if result.Manifest == nil || !succeeded {
		return nil
	}
	current, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	existing, exists := current[result.Module]
	reused, err := reusesCandidate(ctx, tx, result)
	if err != nil {
		return err
	}
	unchanged := existing.Digest == result.Digest || (result.Outcome == schema.OutcomeUnchanged && !reused)
	if exists && unchanged {
		if existing.Digest == result.Digest {
			if err := addPurpose(ctx, tx, existing.Build, use); err != nil {
				return err
			}
			if err := recordToolchainImages(ctx, tx, result); err != nil {
				return err
			}
		}
		return inventory.FoundManifest(ctx, tx, result.Module) // the registry has the current manifest, so stop reporting it as missing
	}
	if exists {
		var later bool
		err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.builds WHERE id = $1 AND requested_at > $2)`, existing.Build, requested).Scan(&later)
		switch source := existing.Document.Source; {
		case err != nil:
			return err
		case later && source.Repository == result.Repository && source.Path == result.Path: // a deploy may be waiting for it
			return inventory.RecordEarlierManifest(ctx, tx, result.Digest, *result.Manifest)
		case later:
			return nil
		}
	}
	ownsName, err := b.isBuiltFromModuleDirectory(ctx, tx, result, existing, exists)
	if err != nil || !ownsName {
		return err
	}
	switch {
	case use == purposeCandidate:
		return inventory.RecordEarlierManifest(ctx, tx, result.Digest, *result.Manifest)
	case !exists || existing.Document.Source.Repository != result.Repository:
		err = recordHandovers(ctx, tx, *result.Manifest, exists)
	case use == purposeDeploy:
		err = saveReplaced(ctx, tx, result.ID, existing)
	}
	if err != nil {
		return err
	}
	if err := inventory.RecordManifest(ctx, tx, result.Digest, *result.Manifest, result.ID); err != nil {
		return err
	}
	if err := recordToolchainImages(ctx, tx, result); err != nil {
		return err
	}
	if err := announceManifest(ctx, c, tx, result); err != nil {
		return err
	}
	if err := c.Work.Enqueue(ctx, tx, extension.FollowKind, result.Module, time.Time{}); err != nil {
		return err
	}
	return inventory.InvalidateUsers(ctx, c, tx, result.Module)
}

// isBuiltFromModuleDirectory reports whether result was built from its module's known repository and
// directory. This matters because several directories can declare the same module name.
//
// The known location comes from the catalogue, falling back to the module's existing manifest. If no location
// is known, the function returns true.
func (b *Builds) isBuiltFromModuleDirectory(ctx context.Context, tx pgx.Tx, result schema.Result, existing inventory.ManifestRow, exists bool) (bool, error) {
	f := &moduleIndex{modules: map[string]*moduleBuildState{}, refs: map[string]string{}}
	if err := addCatalogueModulesToIndex(ctx, tx, f); err != nil {
		return false, err
	}
	if m := f.modules[result.Module]; m != nil {
		return m.repository == result.Repository && m.path == result.Path && m.environment == result.Manifest.Source.Environment, nil
	}
	source := existing.Document.Source
	sameDirectory := source.Repository == result.Repository && source.Path == result.Path
	return !exists || sameDirectory, nil
}

// failDeadLetteredBuild fails a build whose job exceeded the queue's delivery limit.
func (b *Builds) failDeadLetteredBuild(ctx context.Context, d bus.Delivery) error {
	err := b.host.Transact(ctx, func(tx pgx.Tx) error {
		return b.failBuild(ctx, tx, d.CorrelationID, schema.BuildError{
			Reason:  reasonLost,
			Message: fmt.Sprintf("every builder that took the job disconnected before returning a result (%d deliveries)", bus.DeliveryLimit),
			Remedy:  "check the builders' logs, then run mesh build --behind --retry",
		})
	})
	if errors.Is(err, errRefused) {
		return b.rejectMessage(ctx, d, err.Error())
	}
	if err != nil {
		return requeueErrorWithBackoff(ctx, err)
	}
	b.progress.notifyBuildEnded()
	return nil
}

// Adopt records the result and manifest of a build that ran before the controller existed. It does nothing if
// the build is already recorded.
func Adopt(ctx context.Context, tx pgx.Tx, requestedBy string, result schema.Result) error {
	job := schema.Job{Schema: schema.Version, ID: result.ID, Repository: result.Repository, Path: result.Path, Ref: result.Ref, Module: result.Module}
	inserted, err := tx.Exec(ctx, `
INSERT INTO mesh.builds (id, repository, path, ref, module, job, recipe, requested_by, requested_at, published_at)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $9) ON CONFLICT (id) DO NOTHING`,
		result.ID, result.Repository, result.Path, result.Ref, result.Module, job, recipeHashOfResult(result), requestedBy, result.Started)
	if err != nil {
		return fmt.Errorf("record build %s: %w", result.ID, err)
	}
	if inserted.RowsAffected() == 0 {
		return nil
	}
	if err := storeBuildResult(ctx, tx, requestedBy, result); err != nil {
		return err
	}
	if result.Manifest == nil {
		return nil
	}
	return inventory.RecordManifest(ctx, tx, result.Digest, *result.Manifest, result.ID)
}
