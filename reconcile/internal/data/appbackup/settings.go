package appbackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/schema"
)

// Each of these secrets holds an [api.BackupTargetIn] as JSON.
var (
	currentTarget = extension.Secret{Name: "data-backups/target"}
	pendingTarget = extension.Secret{Name: "data-backups/pending-target"} // while a run prepares it
)

var defaultPolicy = api.BackupPolicy{Schedule: hourlySchedule, Keep: api.BackupRetention{Last: 3, Daily: 7, Weekly: 4, Monthly: 6}}

// defaultKeepHours belongs to the default retention.
const defaultKeepHours = 48

// Limits of a policy.
const (
	maxKept     = 1000
	maxPatterns = 100
)

// settings is the row of mesh.backup_settings.
type settings struct {
	Location, Recipient, Node string
	Policy                    api.BackupPolicy
	Next                      *time.Time
	LocalTo                   string            // see [api.BackupStatus.LocalTo]
	ReplacedBy                *api.BackupWriter // see [api.BackupStatus.ReplacedBy]
	Rehearsal                 bool              // see [api.BackupStatus.Rehearsal]
}

var errNoTarget = &api.Error{
	Code: api.CodeConflict, Message: "the mesh has no backup target", Remedy: "mesh backup target DIRECTORY|S3_URL --key-file recovery.key",
}

// readSettings returns errNoTarget if there are none.
func readSettings(ctx context.Context, q extension.Queryer) (s settings, err error) {
	var writer writerState // the installer also reads the tables of release 0.6, which lack this column
	err = q.QueryRow(ctx, `
SELECT location, recipient, node, policy, next_at, CASE WHEN allow_local THEN '' ELSE local_to END, to_jsonb(s)->'writer'
FROM mesh.backup_settings s`).Scan(&s.Location, &s.Recipient, &s.Node, &s.Policy, &s.Next, &s.LocalTo, &writer)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return s, errNoTarget
	case err != nil:
		return s, fmt.Errorf("read the backup settings: %w", err)
	}
	if s.ReplacedBy, err = writer.replacementAt(ctx, q, s.Location); err != nil {
		return s, err
	}
	if s.Rehearsal, err = extension.IsRehearsal(ctx, q); err != nil {
		return s, err
	}
	if s.Policy.KeepHours == nil { // a retention that an operator chose with an earlier release stays as it is
		s.Policy.KeepHours = new(0)
		if s.Policy.Keep == defaultPolicy.Keep {
			s.Policy.KeepHours = new(defaultKeepHours)
		}
	}
	return s, nil
}

// readOptionalSettings returns empty settings if there is no target.
func readOptionalSettings(ctx context.Context, q extension.Queryer) (settings, error) {
	s, err := readSettings(ctx, q)
	if errors.Is(err, errNoTarget) {
		return settings{}, nil
	}
	return s, err
}

func (s settings) hasTarget() bool { return s.Location != "" }

// writesToTarget is false if the schedule writes restore points instead.
func (s settings) writesToTarget() bool { return s.hasTarget() && s.ReplacedBy == nil && !s.Rehearsal }

// schedulesBackups reports whether the schedule is on, and writes to the target.
func (s settings) schedulesBackups() bool { return s.Next != nil && s.writesToTarget() }

func (s settings) excludes(module string) bool {
	return slices.ContainsFunc(s.Policy.Exclude, func(pattern string) bool {
		matched, _ := path.Match(pattern, module) // validated when it was stored
		return matched
	})
}

// nextBackup returns the first scheduled time after the given one, or nil.
func nextBackup(policy api.BackupPolicy, after time.Time) *time.Time {
	schedule, err := schema.ParseSchedule(policy.Schedule, policy.TimeZone)
	if err != nil { // only the empty schedule is stored and invalid
		return nil
	}
	if next := schedule.Next(after); !next.IsZero() {
		return &next
	}
	return nil
}

// lockSettings serialises the start of runs with changes of the target.
func lockSettings(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.backup_settings'))`)
	return err
}

// lockIdle takes the lock, and fails if any run is in progress, because all its steps must use the same target.
func lockIdle(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := lockSettings(ctx, tx); err != nil {
		return err
	}
	if err := endTrials(ctx, c, tx, ""); err != nil {
		return err
	}
	active, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL LIMIT 1`)
	if err != nil || len(active) == 0 {
		return err
	}
	return active[0].inProgressError()
}

func validateTarget(in api.BackupTargetIn) error {
	if len(in.Secret) < 32 || len(in.Secret) > 256 {
		return errors.New("the target's secret must have 32 to 256 characters")
	}
	return backupstore.CheckTarget(backupstore.Target(in.Target))
}

func setTarget(ctx context.Context, c *extension.MethodContext, in api.BackupTargetIn) (api.BackupRun, error) {
	rehearsal, err := checkTargetMayChange(ctx, c.Tx)
	if err != nil {
		return api.BackupRun{}, err
	}
	if err := lockIdle(ctx, c.Context, c.Tx); err != nil {
		return api.BackupRun{}, err
	}
	switch recipient, err := backup.Recipient(ctx, c.Tx); {
	case err != nil:
		return api.BackupRun{}, err
	case recipient == "" || recipient != in.Recipient:
		return api.BackupRun{}, &api.Error{
			Code: api.CodeConflict, Message: "wrong key: it is not this mesh's recovery key",
			Remedy: "pass the file that mesh backup key wrote; if it is lost, create another with mesh backup key --replace",
		}
	}
	p, err := newPlanner(ctx, c.Tx, settings{})
	if err != nil {
		return api.BackupRun{}, err
	}
	if in.Node == "" {
		in.Node, err = p.anyNode(api.MeshBackups)
	} else {
		err = p.CheckNodes(in.Node)
	}
	if err != nil {
		return api.BackupRun{}, err
	}
	if err := storeTarget(ctx, c.Context, c.Tx, pendingTarget, in); err != nil {
		return api.BackupRun{}, err
	}
	r := newRun(c.Context, api.MeshBackups, api.RunTarget, c.Caller.Name)
	r.Plan = scanSteps(in.Node, rehearsal)
	return r.status(), r.insert(ctx, c.Context, c.Tx)
}

func storeTarget(ctx context.Context, c *extension.Context, tx pgx.Tx, secret extension.Secret, in api.BackupTargetIn) error {
	value, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.Secrets.Put(ctx, tx, secret, value)
}

func loadTarget(ctx context.Context, c *extension.Context, secret extension.Secret) (in api.BackupTargetIn, err error) {
	value, err := c.Secrets.Resolve(ctx, secret)
	if err == nil {
		err = json.Unmarshal(value, &in)
	}
	return in, err
}

// finishTarget ends the run that prepares a target.
func (r runner) finishTarget(ctx context.Context, tx pgx.Tx) error {
	r.addToMessage(r.Notes)
	if err := r.c.Secrets.Delete(ctx, tx, pendingTarget); err != nil {
		return err
	}
	if r.Failure != "" {
		return nil
	}
	before, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	if err := adoptTarget(ctx, r.c, tx, r.target); err != nil {
		return err
	}
	if err := r.resumeWriting(ctx, tx, before); err != nil {
		return err
	}
	return resetLocalTarget(ctx, tx, r.LocalTo, r.target.AllowLocal)
}

// adoptTarget makes a prepared target the current one, and keeps the policy.
func adoptTarget(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.BackupTargetIn) error {
	_, err := tx.Exec(ctx, `
WITH points AS (DELETE FROM mesh.due_backups WHERE NOT EXISTS (SELECT FROM mesh.backup_settings)),
outdated AS (
  DELETE FROM mesh.backup_lists WHERE module <> $6 AND NOT EXISTS (SELECT FROM mesh.backup_settings WHERE (location, recipient) = ($1, $2)))
INSERT INTO mesh.backup_settings (location, recipient, node, policy, next_at) VALUES ($1, $2, $3, $4, $5)
ON CONFLICT (one) DO UPDATE SET location = $1, recipient = $2, node = $3`,
		in.Target.Location, in.Recipient, in.Node, defaultPolicy, nextBackup(defaultPolicy, c.Clock.Now()), api.MeshBackups)
	if err != nil {
		return fmt.Errorf("store the backup target: %w", err)
	}
	if err := storeExemptions(ctx, tx, nil); err != nil {
		return err
	}
	if err := markFirstBackups(ctx, c, tx); err != nil {
		return err
	}
	return storeTarget(ctx, c, tx, currentTarget, in)
}

func removeTarget(ctx context.Context, c *extension.MethodContext, _ api.None) (none api.None, err error) {
	if _, err := checkTargetMayChange(ctx, c.Tx); err != nil {
		return none, err
	}
	if err := lockIdle(ctx, c.Context, c.Tx); err != nil {
		return none, err
	}
	if _, err := c.Tx.Exec(ctx, `WITH lists AS (DELETE FROM mesh.backup_lists) DELETE FROM mesh.backup_settings`); err != nil {
		return none, fmt.Errorf("remove the backup target: %w", err)
	}
	if err := clearDue(ctx, c.Tx, ""); err != nil {
		return none, err
	}
	return none, c.Secrets.Delete(ctx, c.Tx, currentTarget)
}

func validatePolicy(in api.BackupPolicy) error {
	if in.Schedule != "" {
		if _, err := schema.ParseSchedule(in.Schedule, in.TimeZone); err != nil {
			return err
		}
	}
	k := in.Keep
	if k.Last < 1 || min(k.Daily, k.Weekly, k.Monthly) < 0 || max(k.Last, k.Daily, k.Weekly, k.Monthly) > maxKept {
		return fmt.Errorf("keep the last 1 to %d backups, and 0 to %[1]d daily, weekly and monthly ones", maxKept)
	}
	if in.KeepHours != nil && (*in.KeepHours < 0 || *in.KeepHours > maxKept) {
		return fmt.Errorf("keep all backups for 0 to %d hours", maxKept)
	}
	for module, seconds := range in.PauseSeconds {
		if !moduleName.MatchString(module) || seconds < 0 || seconds > maxPauseSeconds {
			return fmt.Errorf("pause of %.70q: expected a module's name, and 0 to %d seconds", module, maxPauseSeconds)
		}
	}
	if len(in.Exclude) > maxPatterns {
		return fmt.Errorf("exclude at most %d patterns", maxPatterns)
	}
	for _, pattern := range in.Exclude {
		if !modulePattern.MatchString(pattern) {
			return fmt.Errorf("exclude %.70q: expected a module's name, in which * matches any text", pattern)
		}
	}
	return nil
}

func setPolicy(ctx context.Context, c *extension.MethodContext, in api.BackupPolicy) (api.BackupPolicy, error) {
	current, err := readOptionalSettings(ctx, c.Tx)
	if err != nil {
		return in, err
	}
	if in.PauseSeconds == nil {
		in.PauseSeconds = current.Policy.PauseSeconds
	}
	if in.KeepHours == nil {
		in.KeepHours = current.Policy.KeepHours
	}
	updated, err := c.Tx.Exec(ctx, `UPDATE mesh.backup_settings SET policy = $1, next_at = $2, changed_at = mesh.mesh_now()`, in, nextBackup(in, c.Clock.Now()))
	switch {
	case err != nil:
		return in, fmt.Errorf("store the backup policy: %w", err)
	case updated.RowsAffected() == 0 && onlyExcludes(in):
		return in, storeExemptions(ctx, c.Tx, in.Exclude)
	case updated.RowsAffected() == 0:
		return in, errNoTarget
	case in.Schedule == "":
		return in, clearDue(ctx, c.Tx, "")
	}
	return in, nil
}
