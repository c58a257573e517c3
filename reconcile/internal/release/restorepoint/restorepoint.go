// Package restorepoint is the port through which an extension has a module's data saved before it changes or deletes that
// data. Package appbackup implements it, and depends on most of its callers.
//
// The caller starts a point, stores its ID, and polls its status. It takes its destructive step only once the point is done.
package restorepoint

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ErrBusy means that another backup, restore or move is in progress. The caller tries again later.
var ErrBusy = errors.New("another backup is in progress")

// TimedOut takes the place of the operator who cancels a point that has exceeded its time limit.
const TimedOut = "its timeout"

// NoBackupRemedy is the way out of a deletion that cannot write its point.
const NoBackupRemedy = "to delete the data without a way back, pass --no-backup"

// OfferNoBackup adds [NoBackupRemedy] to an [api.Error], and returns any other error unchanged.
func OfferNoBackup(err error) error {
	refusal, ok := errors.AsType[*api.Error](err)
	if !ok || refusal.Reason == api.ReasonHostOutdated { // that host would not delete the data either
		return err
	}
	extended := *refusal
	extended.Remedy = strings.TrimSpace(refusal.Remedy + "\n" + NoBackupRemedy)
	return &extended
}

// Service writes and erases restore points.
type Service interface {
	// Start begins to write a point. It returns no ID if there is nothing to save, and an [api.Error] if a node cannot save it.
	Start(ctx context.Context, c *extension.Context, tx pgx.Tx, in Request) (id string, err error)
	// Status returns the progress of a point.
	Status(ctx context.Context, q extension.Queryer, id string) (Status, error)
	// Cancel abandons a point, unless it is done.
	Cancel(ctx context.Context, c *extension.Context, tx pgx.Tx, id, by string) error
	// Count returns the number of a module's points.
	Count(ctx context.Context, q extension.Queryer, module string) (int, error)
	// Erase deletes all points of a module.
	Erase(ctx context.Context, c *extension.Context, tx pgx.Tx, module, by string) error
	// SetTenant records whose the points of a module are, before its removal deletes that record.
	SetTenant(ctx context.Context, tx pgx.Tx, module, tenant string) error
	// EraseTenant deletes the points of a tenant's removed modules.
	EraseTenant(ctx context.Context, c *extension.Context, tx pgx.Tx, tenant, by string) error
	// PlanDeploy returns a point for each module whose data a deploy can change.
	PlanDeploy(ctx context.Context, q extension.Queryer, in Deploy) ([]Planned, error)
	// MakeWay stops the scheduled backups of the data that a module's deploy can change. It returns what the deploy must still wait
	// for, or "". No backup starts or resumes until the caller's transaction has ended.
	MakeWay(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (obstacle string, err error)
	// CheckRemoval reports whether a module has data to save, and returns an [api.Error] if its hosts or providers cannot.
	CheckRemoval(ctx context.Context, q extension.Queryer, module string) (saves bool, err error)
	// PlanRemoval records a module's version, and returns the request that saves all its data. Call it before the module leaves
	// its nodes, and start the request afterwards.
	PlanRemoval(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (Request, error)
}

// Request describes a point to write.
type Request struct {
	ID     string `json:"id,omitempty"` // by default a new one
	Module string `json:"module"`
	By     string `json:"by,omitempty"`
	Reason string `json:"reason"` // such as "before the release job shop/migrate"
	// Parts selects the data. By default, it is that of the deployed version, limited by Only and Node.
	Parts []api.BackupPart `json:"parts,omitempty"`
	Only  string           `json:"only,omitempty"` // [api.OnlyFiles] or [api.OnlyDatabase]
	Node  string           `json:"node,omitempty"`
	// Leftovers are volumes and databases that the module does not use. Each is listed as a point of its own.
	Leftovers []api.BackupPart `json:"leftovers,omitempty"`
	// Budget marks the point of a deploy, which can be evicted. It is the time limit, if the release applies one.
	Budget time.Duration `json:"budget,omitempty"`
	// MaxFileBytes, unless it is 0, saves only the databases of each larger volume or path. Only its node knows the size.
	MaxFileBytes int64 `json:"maxFileBytes,omitempty"`
	// BeforeJob marks the point of a deploy with a release job. Later points without one do not displace it.
	BeforeJob bool `json:"beforeJob,omitempty"`
	// WithVersion is set if undoing the step also needs the module's present version.
	WithVersion bool `json:"withVersion,omitempty"`
	// Removal selects all that a removal deletes, instead of Parts and Leftovers.
	Removal bool `json:"removal,omitempty"`
	// HasVersion is set if a removal has recorded the version, config and secrets. The point then exists even without data.
	HasVersion bool `json:"hasVersion,omitempty"`
	// WakeKind and WakeKey, if set, name the work to run when the point is done.
	WakeKind string `json:"wakeKind,omitempty"`
	WakeKey  string `json:"wakeKey,omitempty"`
}

// Status is the progress or result of a point.
type Status struct {
	Done     bool
	Progress string // the current step, for display
	Failure  string // why a point that is done was not written
	// Undo is the command that restores the point. It is empty if the data did not exist, or the point no longer does.
	Undo string
	// Leftovers describes the further points that were written with it, and their commands.
	Leftovers []string
	// Kept describes the space that the point uses, and its expiry.
	Kept string
	// Inconsistency is the warning for files that are not from one instant.
	Inconsistency string
	// Gap describes the volumes and paths that exceeded [Request.MaxFileBytes], and have no database.
	Gap string
}

// Deploy describes a module's next version.
type Deploy struct {
	Module   string
	Manifest schema.Manifest
	NewBuild bool
	NewImage bool     // an outside image changes
	Jobs     []string // the release jobs that will run, as MODULE/JOB
	Budget   time.Duration
	Required bool // the module or the operator requires a point at any size
}

// Migrates reports whether the deploy is likely to change data. Any other new build can do so as it starts.
func (d Deploy) Migrates() bool { return len(d.Jobs) > 0 || d.NewImage }

// NeedsPoint reports whether the deploy first saves the module's data.
func (d Deploy) NeedsPoint() bool {
	optedOut := d.Manifest.RestorePoints == schema.RestorePointsMigrations && !d.Required
	return d.Migrates() || (d.NewBuild && !optedOut)
}

// Change names the step of the deploy that can change data.
func (d Deploy) Change() string {
	if len(d.Jobs) > 0 {
		return "the release job " + d.Jobs[0]
	}
	if d.NewImage {
		return "the change of an outside image of " + d.Module
	}
	return "any migration in the new build of " + d.Module
}

// Planned is a point that a deploy needs.
type Planned struct {
	Request
	Gap      string `json:"gap,omitempty"` // why it lacks some files
	Fallback string `json:"fallback"`      // names the newest backup, for the case that it is not written
}
