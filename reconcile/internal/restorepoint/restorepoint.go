// Package restorepoint is the port through which an extension has a module's data saved before it changes or deletes that
// data. Package appbackup implements it, and depends on most of its callers.
//
// The caller starts a point, stores its ID, and polls its status. It takes its destructive step only once the point is done.
package restorepoint

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ErrBusy means that another backup, restore or move is in progress. The caller tries again later.
var ErrBusy = errors.New("another backup is in progress")

// Service writes and erases restore points.
type Service interface {
	// Start begins to write a point. It returns no ID if there is nothing to save, and an [api.Error] if a node cannot save it.
	Start(ctx context.Context, c *extension.Context, tx pgx.Tx, in Request) (id string, err error)
	// Status returns the progress of a point.
	Status(ctx context.Context, q extension.Queryer, id string) (Status, error)
	// Cancel abandons a point, unless it is done.
	Cancel(ctx context.Context, c *extension.Context, tx pgx.Tx, id, by string) error
	// Erase deletes all points of a module.
	Erase(ctx context.Context, c *extension.Context, tx pgx.Tx, module, by string) error
	// PlanDeploy returns a point for each module whose data a deploy can change.
	PlanDeploy(ctx context.Context, q extension.Queryer, in Deploy) ([]Planned, error)
	// PlanRemoval returns the request that saves all of a module's data, or an [api.Error] if a node cannot. Call it before the
	// module leaves its nodes, and start the request afterwards.
	PlanRemoval(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (Request, error)
}

// Request describes a point to write.
type Request struct {
	Module string `json:"module"`
	By     string `json:"by,omitempty"`
	Reason string `json:"reason"` // such as "before the release job shop/migrate"
	// Parts selects the data. By default, it is that of the deployed version, limited by Only and Node.
	Parts []api.BackupPart `json:"parts,omitempty"`
	Only  string           `json:"only,omitempty"` // [api.OnlyFiles] or [api.OnlyDatabase]
	Node  string           `json:"node,omitempty"`
	// Budget marks the point of a deploy. It fails after this time, can be evicted, and is restored with its version.
	Budget time.Duration `json:"budget,omitempty"`
	// Removal is what [Service.PlanRemoval] has recorded about the module.
	Removal json.RawMessage `json:"removal,omitempty"`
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
	// Kept describes the space that the point uses, and its expiry.
	Kept string
}

// Deploy describes a module's next version.
type Deploy struct {
	Module   string
	Manifest string   // digest
	Jobs     []string // the release jobs that will run, as MODULE/JOB
	Budget   time.Duration
}

// Planned is a point that a deploy needs.
type Planned struct {
	Request
	Obstacle string `json:"obstacle,omitempty"` // why it cannot be written
	Fallback string `json:"fallback"`           // names the newest backup, for the case that it is not written
}
