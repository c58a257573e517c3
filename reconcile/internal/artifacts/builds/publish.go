package builds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// publishJob publishes a pending build's job to the queue. It does so only once, unless republishLostJobs finds that
// the job was lost.
func (b *Builds) publishJob(ctx context.Context, run *extension.Run, id string) (string, error) {
	var document []byte
	var build orderedBuild
	var repeats, refusals int
	var published *time.Time
	err := run.Store.QueryRow(ctx, `
SELECT job, requested_at, published_at, module, bases, behind, repeats, refusals FROM mesh.builds WHERE id = $1 AND outcome = ''`, id).
		Scan(&document, &build.requested, &published, &build.module, &build.bases, &build.behind, &repeats, &refusals)
	if errors.Is(err, pgx.ErrNoRows) || (err == nil && published != nil) {
		return extension.Done, nil
	}
	if err != nil {
		return "", fmt.Errorf("read the job for build %s: %w", id, err)
	}
	switch waits, held, err := b.order.check(ctx, run.Store, build); {
	case err != nil:
		return "", err
	case waits:
		return extension.SyncAgain, nil
	case held != nil:
		defer b.progress.notifyBuildEnded()
		return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return b.failBuild(ctx, tx, id, *held) })
	}
	if yields, err := yieldsToAssignedModule(ctx, run.Store, id); err != nil || yields {
		return extension.SyncAgain, err
	}
	if waits, err := waitsForStaticServer(ctx, run.Store, id); err != nil || waits {
		return extension.SyncAgain, err
	}
	// Read the repository's credential at publish time: it may have been set or changed since the build was
	// requested.
	var job schema.Job
	if err := json.Unmarshal(document, &job); err != nil {
		return "", fmt.Errorf("decode the stored job for build %s: %w", id, err)
	}
	credentials, ready, err := b.gitCredentialsByBuilder(ctx, run.Store, job.Repository)
	if err != nil {
		return "", err
	}
	if !ready && time.Since(build.requested) < sealTimeout {
		return extension.SyncAgain, nil
	}
	job.Credentials = credentials
	if job.Generated, err = generatedFiles(ctx, run.Store, job.Repository); err != nil {
		return "", err
	}
	module, err := readJobModule(ctx, run.Store, job)
	if err != nil {
		return "", err
	}
	if job.Access, err = b.sealBuildAccess(ctx, run.Store, job, &module); err != nil {
		return "", err
	}
	if job.Trust, err = readTrustRules(ctx, run.Store); err != nil {
		return "", err
	}
	if job.URL, err = addressForBuild(ctx, run.Store, job, &module); err != nil {
		return "", err
	}
	if job.Images, err = b.imagesForJob(ctx, run.Store, job, &module); err != nil {
		return "", err
	}
	if err := addToolchainImagesToJob(ctx, run.Store, &job); err != nil {
		return "", err
	}
	job.ReportBase = mayHaveBases(&module)
	if !job.IsUpgrade() {
		job.Protocol = schema.Protocol
	}
	// Secrets are sealed to the builders that exist now, so a job in the queue would lack them for one that is added later.
	hasSecrets := !ready || len(job.Credentials) > 0 || job.Access != nil
	if hasSecrets && b.Consumers(ctx) == 0 {
		return extension.SyncAgain, nil
	}
	if known, err := b.preferNativeBuilder(ctx, run.Store, job.Targets); err != nil || !known {
		return extension.SyncAgain, err
	}
	body, err := json.Marshal(job)
	if err != nil {
		return "", fmt.Errorf("encode the job for build %s: %w", id, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	// Use the build ID as the message ID so that consumers can detect duplicates.
	err = b.config.Bus.Publish(ctx, bus.Message{
		Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: id, MessageID: id,
		ReplyTo: bus.ReplyQueue(b.config.Client), Type: "job", Body: body,
	})
	if err != nil {
		return "", fmt.Errorf("send the job for build %s to the broker: %w", id, err)
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		// A builder may already have declined or refused the job, or run it before a base. That changes the row and queues it to be sent again.
		_, err := tx.Exec(ctx, `
UPDATE mesh.builds SET published_at = mesh.mesh_now() WHERE id = $1 AND job = $2 AND repeats = $3 AND refusals = $4`, id, document, repeats, refusals)
		return err
	})
}

// republishAfter is the minimum age at which a build job can be considered lost. The broker's message counts
// lag, so a queue that holds a newer job may still look empty.
const republishAfter = 30 * time.Second

// republishLostJobs resends build jobs that the broker has lost. Jobs count as lost when builds are pending
// but the build queue is empty, with no unacknowledged messages either.
func (b *Builds) republishLostJobs(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var open int
	err := run.Store.QueryRow(ctx, `
SELECT count(*) FROM mesh.builds
WHERE outcome = '' AND published_at < mesh.mesh_now() - $1::interval OR cancelled_at IS NOT NULL AND (outcome = '' OR cancel_bound)`,
		republishAfter).Scan(&open)
	if err != nil || open == 0 {
		return extension.Done, err
	}
	info, err := b.config.Admin.QueueInfo(ctx, bus.Builds)
	if err != nil {
		return "", err
	}
	if err := b.sweepCancelledBuilds(ctx, run, info.Messages == 0); err != nil || info.Messages > 0 {
		return extension.Done, err
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if err := b.failBuildsWithRejectedResults(ctx, tx); err != nil {
			return err
		}
		return b.republishJobs(ctx, run.Context, tx, republishAfter)
	})
}

// republishJobs finds unfinished builds that were sent to the broker more than minAge ago, and queues them to
// be sent again.
func (b *Builds) republishJobs(ctx context.Context, c *extension.Context, tx pgx.Tx, minAge time.Duration) error {
	lost, err := store.Rows(ctx, tx, pgx.RowTo[string], "requeue build jobs that are missing from the broker", `
UPDATE mesh.builds SET published_at = NULL
WHERE outcome = '' AND published_at < mesh.mesh_now() - $1::interval RETURNING id`, minAge)
	if err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, workPublish, lost)
}

// readJobModule returns the catalogue's copy of a job's module.json, or the zero value. For a job that names a commit, it is that of
// the watched ref.
func readJobModule(ctx context.Context, q inventory.Queryer, job schema.Job) (module schema.Module, _ error) {
	err := q.QueryRow(ctx, `
SELECT s.document FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
WHERE r.url = $1 AND ($2 IN (r.ref, r.head_ref) OR $2 ~ '^[0-9a-f]{40}$') AND s.path = $3 AND s.state <> 'removed' AND s.document IS NOT NULL`,
		catalogue.SourceKey(job.Repository, job.Environment), job.Ref, job.Path).Scan(&module)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return module, fmt.Errorf("read module.json from the catalogue for build %s: %w", job.ID, err)
	}
	return module, nil
}
