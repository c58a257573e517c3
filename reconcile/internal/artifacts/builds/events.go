package builds

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const workSourceEvents = "build.source-events"

// AddCommitFields adds the fields that describe a commit to an event's data.
func AddCommitFields(ctx context.Context, q inventory.Queryer, data map[string]any, repository, hash string) error {
	commits, err := Commits(ctx, q, []string{hash})
	if err != nil {
		return err
	}
	commit := commits[hash]
	commit.Hash = hash
	SetCommitFields(data, repository, commit)
	return nil
}

// SetCommitFields is [AddCommitFields] for a commit that has been read.
func SetCommitFields(data map[string]any, repository string, commit api.Commit) {
	data["repository"] = repository
	data["commit"] = commit.Hash
	data["commitSubject"] = eventText(commit.Subject)
	data["author"] = eventText(commit.Author)
	if commit.Head != "" {
		data["checkout"] = commit.Label()
	}
}

// eventText bounds a text, because an oversized event fails its transaction.
func eventText(text string) string { return store.SanitizeText(fmt.Sprintf("%.1000s", text)) }

// moduleCommit is the source that an event is about.
type moduleCommit struct{ module, repository, hash string }

func publishCommitEvent(ctx context.Context, c *extension.Context, tx pgx.Tx, event string, source moduleCommit, data map[string]any) error {
	if err := AddCommitFields(ctx, tx, data, source.repository, source.hash); err != nil {
		return err
	}
	return c.Events.Publish(ctx, tx, extension.Event{Type: event, Subject: extension.Resource{Type: "module", ID: source.module}, Data: data})
}

// announceManifest publishes that a build has produced a module's current version.
func announceManifest(ctx context.Context, c *extension.Context, tx pgx.Tx, result schema.Result) error {
	if err := clearBroken(ctx, tx, result.Module); err != nil {
		return err
	}
	return publishCommitEvent(ctx, c, tx, "build.published", moduleCommit{result.Module, result.Repository, result.Commit},
		map[string]any{"build": result.ID, "digest": result.Digest})
}

// announceFailure publishes a stored result, if it is a failure. A build that lacks another module's image only has to wait.
func announceFailure(ctx context.Context, c *extension.Context, tx pgx.Tx, result schema.Result) error {
	cause := cmp.Or(result.Error, &schema.BuildError{})
	failed := result.Outcome == schema.OutcomeFailed || result.Outcome == schema.OutcomeRefused
	if !failed || lacksBase(cause.Reason) {
		return nil
	}
	source := moduleCommit{repository: result.Repository}
	err := tx.QueryRow(ctx, `SELECT module, coalesce(nullif(commit, ''), noticed_commit) FROM mesh.builds WHERE id = $1`, result.ID).
		Scan(&source.module, &source.hash)
	if err != nil {
		return fmt.Errorf("read the source of build %s: %w", result.ID, err)
	}
	if source.module == "" { // an operator has requested a directory without a module
		return nil
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.broken_modules (module, failed_at) SELECT module, requested_at FROM mesh.builds WHERE id = $1
ON CONFLICT (module) DO UPDATE SET failed_at = excluded.failed_at`, result.ID)
	if err != nil {
		return fmt.Errorf("record that module %s does not build: %w", source.module, err)
	}
	next := "mesh builds show "
	if cause.Reason == "CompileFailed" || cause.Reason == "ImageBuildFailed" { // only the log has the step's output
		next = "mesh builds logs "
	}
	return publishCommitEvent(ctx, c, tx, "build.failed", source, map[string]any{
		"build": result.ID, "reason": cause.Reason, "message": eventText(cause.Message), "next": next + api.Short(result.ID),
	})
}

func clearBroken(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "record that module "+module+" builds", `DELETE FROM mesh.broken_modules WHERE module = $1`, module)
}

// announceSourceChanges publishes the failures and recoveries for which no build runs.
func (b *Builds) announceSourceChanges(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if err := announceInvalidSources(ctx, run.Context, tx); err != nil {
			return err
		}
		return b.announceRecoveries(ctx, run.Context, tx)
	})
}

func announceInvalidSources(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	sources, err := store.Value[[]struct{ Module, URL, Commit, Error string }](ctx, tx, "list the modules that have become invalid", `
WITH source AS (
  SELECT DISTINCT ON (s.module) s.module, r.url, s.commit, s.error, s.state, s.seen_at
  FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
  WHERE s.module <> '' AND s.state <> $2 ORDER BY s.module, s.holder DESC, r.url, s.path),
unreported AS (
  INSERT INTO mesh.broken_modules AS b (module, invalid_commit, failed_at) SELECT module, commit, seen_at FROM source WHERE state = $1
  ON CONFLICT (module) DO UPDATE SET invalid_commit = excluded.invalid_commit WHERE b.invalid_commit <> excluded.invalid_commit RETURNING module)
SELECT jsonb_agg(source) FROM source JOIN unreported USING (module)`, catalogue.StateInvalid, catalogue.StateRemoved)
	if err != nil {
		return err
	}
	for _, s := range sources {
		repository, _ := catalogue.SplitSourceKey(s.URL)
		err := publishCommitEvent(ctx, c, tx, "build.failed", moduleCommit{s.Module, repository, s.Commit},
			map[string]any{"reason": catalogue.StateInvalid, "message": eventText(s.Error), "next": "mesh why " + s.Module})
		if err != nil {
			return err
		}
	}
	return nil
}

// announceRecoveries finds the broken modules whose current version matches their source again, as after a revert.
func (b *Builds) announceRecoveries(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	failedAt, err := store.Value[map[string]time.Time](ctx, tx, "list the modules that do not build",
		`SELECT jsonb_object_agg(module, failed_at) FROM (SELECT module, failed_at FROM mesh.broken_modules FOR UPDATE SKIP LOCKED) b`)
	if err != nil {
		return err
	}
	if len(failedAt) == 0 {
		return nil
	}
	index, err := b.fillIndex(ctx, tx, newModuleIndex(slices.Sorted(maps.Keys(failedAt)), false))
	if err != nil {
		return err
	}
	for _, name := range index.only {
		m := index.getOrCreate(name)
		// The state is also ok if a rebuild has failed, or a commit that the catalogue has not seen yet.
		builtSince, err := store.Value[bool](ctx, tx, "look for a later build of module "+name, `
SELECT EXISTS (SELECT FROM mesh.builds WHERE module = $1 AND requested_at > $2 AND purpose <> 'candidate' AND outcome IN ('built', 'unchanged'))`,
			name, failedAt[name])
		if err != nil {
			return err
		}
		stillFails := !m.seen.After(failedAt[name]) && !builtSince
		state := b.moduleStatus(m).State
		recovered := state == catalogue.StateOK && !stillFails
		if recovered {
			err = publishCommitEvent(ctx, c, tx, "build.recovered", moduleCommit{name, m.repository, m.source.Commit}, map[string]any{})
		}
		if err != nil {
			return err
		}
		if recovered || state == catalogue.StateRemoved {
			if err := clearBroken(ctx, tx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
