package recovery

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

// Controller has the other parts of the controller that a recovery uses.
type Controller struct {
	Backups  Backups
	Delivery *delivery.Delivery
	Composer desired.Composer
	Releases extension.Workflows
	// ReaddressBuilder tells a node's builder the mesh's new address.
	ReaddressBuilder func(ctx context.Context, tx pgx.Tx, node string) error
	// ReadCommand returns [pgx.ErrNoRows] if the command has been deleted.
	ReadCommand func(ctx context.Context, q extension.Queryer, id string) (Response, error)
}

// Response is what a host has done with a command so far.
type Response struct {
	State, Message string
	Ended          bool
	Result         []byte
}

// Backups gives access to the modules' backups.
type Backups interface {
	// List returns a module's backups from the last scan, newest first.
	List(ctx context.Context, q extension.Queryer, module string) ([]api.DataBackup, error)
	// ReadVersion returns the version of a backup, or nil.
	ReadVersion(ctx context.Context, q extension.Queryer, module, id string) (*moduleversion.Record, error)
	// ListMissingImages returns those of a version that the registry lacks.
	ListMissingImages(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) ([]string, error)
	// StartScan starts a run that lists a module's backups at the target.
	StartScan(ctx context.Context, c *extension.MethodContext, module string) (api.BackupRun, error)
	// StartRestore starts a run that restores the parts of source on new machines.
	StartRestore(ctx context.Context, c *extension.MethodContext, in api.RestoreIn, source api.DataBackup) (api.BackupRun, error)
	// FindRun returns a run, or nil.
	FindRun(ctx context.Context, q extension.Queryer, id string) (*Run, error)
	// FindActiveRun returns a run that prevents a new one for a module, or nil.
	FindActiveRun(ctx context.Context, q extension.Queryer, module string) (*Run, error)
	// ResumeSchedule ends the pause of scheduled backups.
	ResumeSchedule(ctx context.Context, tx pgx.Tx, now time.Time) error
}

// Run is the progress of a scan or restore.
type Run struct {
	api.BackupRun
	CurrentStep string // empty once it has ended
	Failure     string
	Notes       []string
}
