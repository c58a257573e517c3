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
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/registry"
)

// giveUp is how long a registry that fails is tried again.
const giveUp = time.Hour

// pass is one run for one retention.
type pass struct {
	*extension.Run
	*record
	client *registry.Client
}

// run brings a retention as far as it goes by itself, step by step.
func (r *Retention) run(ctx context.Context, run *extension.Run, id string) (string, error) {
	steps := map[string]func(*pass, context.Context) error{
		api.RetentionLooking: (*pass).look, api.RetentionDeleting: (*pass).deleteSome, api.RetentionCollecting: (*pass).collect,
	}
	for {
		found, err := read(ctx, run.Store, id)
		if err != nil || found == nil || steps[found.State] == nil {
			return extension.Done, err
		}
		p := &pass{Run: run, record: found}
		// For each step, because the mesh may have moved to another: what nothing needs in the one,
		// nothing needs there.
		if p.client, err = r.config.Registry(ctx, run.Store); err == nil {
			err = steps[found.State](p, ctx)
			p.client.Close()
		} else if !store.Unreachable(err) {
			err = troubled(err)
		}
		if errors.Is(err, errMoved) {
			return extension.SyncAgain, nil
		}
		if err := p.failed(ctx, err); err != nil {
			return "", err
		}
	}
}

// trouble is what went wrong with the registry: whoever waits is told. final is what trying
// again does not mend.
type trouble struct {
	error
	final bool
}

func (t trouble) Unwrap() error { return t.error }

func troubled(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, registry.ErrUnsupported):
		return trouble{fmt.Errorf("the registry deletes nothing; set storage.delete.enabled to true in its configuration: %w", err), true}
	}
	return trouble{err, false}
}

// failed records what a step had for trouble. A registry that does not answer is tried again,
// but not when somebody waits for a plan.
func (p *pass) failed(ctx context.Context, err error) error {
	var t trouble
	if ctx.Err() != nil || !errors.As(err, &t) {
		return err
	}
	state, since := p.State, p.AskedAt
	if !p.begun.IsZero() {
		since = p.begun
	}
	if t.final || state == api.RetentionLooking && p.AskedBy != "" || p.Clock.Now().Sub(since) > giveUp {
		state, err = api.RetentionFailed, nil
	}
	return errors.Join(err, p.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.retentions SET state = $2, trouble = $3 WHERE id = $1`, p.ID, state, t.Error())
		return err
	}))
}

// advance records the state that follows. What held the retention up is over; why something was
// not deleted still counts.
func (p *pass) advance(ctx context.Context, tx pgx.Tx, state string, freed *api.Freed) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.retentions SET state = $2, freed = $3,
  trouble = CASE WHEN EXISTS (SELECT FROM mesh.retention_items WHERE retention = id AND state = 'failed') THEN trouble ELSE '' END
WHERE id = $1`, p.ID, state, freed)
	if err != nil {
		return fmt.Errorf("record state of retention %s: %w", p.ID, err)
	}
	return nil
}

// errMoved says that another retention deleted while the registry was read: what was listed of
// an index or of a module may be half of it.
var errMoved = errors.New("the registry was changed while it was read")

// look reads the registry and writes the plan.
func (p *pass) look(ctx context.Context) error {
	var started time.Time
	if err := p.Store.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&started); err != nil {
		return err
	}
	contents, dangling, err := p.client.Contents(ctx, "modules/", "carried/")
	if err != nil {
		return troubled(err)
	}
	unnamed, byHand, err := p.free(ctx, true)
	if err != nil {
		return err
	}
	images, err := readImages(ctx, p.Store, p.client, contents)
	if err != nil {
		return err
	}
	facts := Facts{Contents: contents, Images: images}
	// Before what is named: a build that ends in between is in one of the two.
	if facts.Building, err = p.still(ctx, started); err != nil {
		return err
	}
	return p.Tx(ctx, func(tx pgx.Tx) error {
		// One after the other: each look says what is unneeded.
		if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.unneeded'))`); err != nil {
			return err
		}
		if facts.Named, err = readNamed(ctx, tx, p.Keep); err != nil {
			return err
		}
		if err := checkLost(dangling, facts.Named); err != nil {
			return err
		}
		if facts.Since, err = readSince(ctx, tx); err != nil {
			return err
		}
		if err := tx.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&facts.Now); err != nil {
			return err
		}
		plan := Make(facts, Rules{Grace: p.grace(), Carried: p.Carried})
		summary := plan.Summary(p.grace())
		summary.Unnamed, summary.ByHand = unnamed, byHand
		return write(ctx, tx, p.ID, plan, summary)
	})
}

// checkLost ends a look at a registry that has lost a manifest which is needed: what belonged to
// it would seem to be needed by nothing, and it may be all that is left.
func checkLost(dangling []registry.Tag, named map[string]string) error {
	needed := map[string]string{} // by content tag
	for digest, why := range named {
		if why != api.StaysRecent {
			needed[registry.ContentTag(digest)] = why
		}
	}
	for _, tag := range dangling {
		if why := needed[tag.Name]; why != "" {
			return trouble{fmt.Errorf("the registry has lost %s:%s, which is needed (%s), so nothing is deleted; mesh build MODULE makes one anew", tag.Repository, tag.Name, why), true}
		}
	}
	return nil
}

// still gives the modules that are being built, if nothing was deleted since a time.
func (p *pass) still(ctx context.Context, since time.Time) (building []string, err error) {
	err = p.Tx(ctx, func(tx pgx.Tx) error {
		if err := builds.HoldRequests(ctx, tx); err != nil { // waits for a batch that deletes now
			return err
		}
		var moved bool
		if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.retentions WHERE deleted_at >= $1)`, since).Scan(&moved); err != nil {
			return err
		}
		if moved {
			return errMoved
		}
		building, err = builds.Underway(ctx, tx, time.Time{})
		return err
	})
	return building, err
}

// free has the registry free what no manifest names, or with dry says what it would. byHand is
// a registry that does not while it runs.
func (p *pass) free(ctx context.Context, dry bool) (freed api.Freed, byHand bool, err error) {
	for run := int64(0); ; {
		answer, err := p.client.Collect(ctx, max(p.grace(), registry.MinGrace), dry, run)
		switch {
		case errors.Is(err, registry.ErrUnsupported):
			return api.Freed{}, true, nil
		case answer.Error != "":
			return api.Freed{}, false, trouble{err, true}
		case err != nil:
			return api.Freed{}, false, troubled(err)
		case !answer.Running:
			return api.Freed(answer.Collected), false, nil
		}
		run = answer.ID
	}
}

func (p *pass) collect(ctx context.Context) error {
	freed, byHand, err := p.free(ctx, false)
	if err != nil {
		return err
	}
	result := &freed
	if byHand {
		result = nil
	}
	return p.Tx(ctx, func(tx pgx.Tx) error { return p.advance(ctx, tx, api.RetentionDone, result) })
}

// The limits of a batch: builds asked for meanwhile wait for its end.
const (
	batchItems = 200
	batchTime  = 2 * time.Second  // no deletion begins after it
	batchLimit = 10 * time.Second // none lasts longer; under what a transaction may sit idle
)

// item is one of a plan's that is still to be deleted.
type item struct {
	Position           int
	Repository, Digest string
	Earlier            []string
}

// deleteSome deletes what comes next in a plan, or goes on to the next state after the last.
func (p *pass) deleteSome(ctx context.Context) error {
	var failure error
	err := p.Tx(ctx, func(tx pgx.Tx) error {
		if err := builds.HoldRequests(ctx, tx); err != nil {
			return err
		}
		building, err := builds.Underway(ctx, tx, p.begun)
		if err != nil {
			return err
		}
		rows, err := tx.Query(ctx, `
SELECT position, repository, digest, earlier FROM mesh.retention_items WHERE retention = $1 AND state = '' ORDER BY position LIMIT $2`, p.ID, batchItems)
		if err != nil {
			return fmt.Errorf("read plan %s: %w", p.ID, err)
		}
		items, err := pgx.CollectRows(rows, pgx.RowToStructByPos[item])
		if err != nil {
			return fmt.Errorf("read plan %s: %w", p.ID, err)
		}
		if len(items) == 0 {
			return p.advance(ctx, tx, api.RetentionCollecting, nil)
		}
		if needed, err := p.neededSince(ctx, tx, items, building); err != nil || needed {
			return err
		}
		var states []string
		var refusal string
		states, refusal, failure = p.deleteBatch(ctx, items, building)
		return settle(ctx, tx, p.ID, items[:len(states)], states, refusal)
	})
	if err != nil {
		return err
	}
	return troubled(failure)
}

// neededSince says whether something that was to go now has come to be named, by a setting for
// instance. Then the rest of the plan is left as well: what belongs to it stands further down, and
// nothing else names that.
func (p *pass) neededSince(ctx context.Context, tx pgx.Tx, items []item, building []string) (bool, error) {
	if _, err := tx.Exec(ctx, `LOCK TABLE mesh.assignments IN SHARE MODE`); err != nil {
		return false, fmt.Errorf("hold assignments: %w", err)
	}
	named, err := readNamed(ctx, tx, p.Keep)
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(items, func(one item) bool {
		return named[one.Digest] != "" && !usedByBuild(building, one.Repository) // which is left by itself
	}) {
		return false, nil
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.retention_items SET state = 'left' WHERE retention = $1 AND state = ''`, p.ID); err != nil {
		return false, fmt.Errorf("leave the rest of %s: %w", p.ID, err)
	}
	return true, nil
}

// deleteBatch gives what became of the first items, as many as it came to, and why one was
// refused. A deletion under way is waited for when the controller stops: a registry that was not
// heard out may delete a moment later, when builds go on.
func (p *pass) deleteBatch(stopping context.Context, items []item, building []string) (states []string, refusal string, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stopping), batchLimit)
	defer cancel()
	for started := time.Now(); len(states) < len(items) && time.Since(started) < batchTime && stopping.Err() == nil; {
		one := items[len(states)]
		state := "deleted"
		if usedByBuild(building, one.Repository) {
			state = "left"
		} else if err := p.deleteItem(ctx, one); refused(err) {
			state, refusal = "failed", err.Error()
		} else if err != nil {
			return states, refusal, err
		}
		states = append(states, state)
	}
	return states, refusal, nil
}

func (p *pass) deleteItem(ctx context.Context, one item) error {
	for _, digest := range append(one.Earlier, one.Digest) {
		if err := p.client.DeleteManifest(ctx, one.Repository, digest); err != nil {
			return err
		}
	}
	return nil
}

// refused says whether the registry would not do the one thing it was asked. A token that is not
// taken speaks of the controller, not of the thing.
func refused(err error) bool {
	var status *registry.StatusError
	return errors.As(err, &status) && !errors.Is(err, registry.ErrUnsupported) &&
		status.Status < http.StatusInternalServerError && status.Status != http.StatusTooManyRequests && status.Status != http.StatusUnauthorized
}

// settle records what became of items. What is deleted and comes again is new.
func settle(ctx context.Context, tx pgx.Tx, id string, items []item, states []string, refusal string) error {
	positions := make([]int, len(items))
	for i, one := range items {
		positions[i] = one.Position
	}
	_, err := tx.Exec(ctx, `
WITH settled AS (
  UPDATE mesh.retention_items i SET state = s.state FROM unnest($2::int[], $3::text[]) AS s (position, state)
  WHERE i.retention = $1 AND i.position = s.position RETURNING i.repository, i.digest, i.state), forgotten AS (
  DELETE FROM mesh.manifest_documents d USING settled s WHERE s.state = 'deleted' AND s.repository = 'modules/' || d.module AND s.digest = d.digest)
DELETE FROM mesh.unneeded u USING settled s WHERE s.state = 'deleted' AND s.repository = u.repository AND s.digest = u.digest`, id, positions, states)
	if err == nil {
		_, err = tx.Exec(ctx, `
UPDATE mesh.retentions SET deleted_at = mesh.mesh_now(), trouble = CASE WHEN $2 <> '' THEN $2 ELSE trouble END WHERE id = $1`, id, refusal)
	}
	if err != nil {
		return fmt.Errorf("record deletions of %s: %w", id, err)
	}
	return nil
}
