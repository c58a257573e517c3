package work

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
)

// The outcomes of a reconciler run: the key is finished, or must run again after a short delay.
const (
	Done      = "DONE"
	SyncAgain = "SYNC_AGAIN"
)

// Values of Reconciler.ShardBy, which selects how keys are distributed over workers.
const (
	ShardNode = "node"
	ShardPool = "pool"
	ShardNone = "none"
)

// Worker roles. A [Runner] runs only the reconcilers that have its role.
const (
	RoleControllers = "controllers"
	RoleScheduler   = "scheduler"
)

// Delays before a key is reconciled again: fixed if the reconciler returned SyncAgain, and growing
// exponentially if it failed.
const (
	syncAgainDelay = time.Second
	backoffFirst   = time.Second
	backoffLimit   = 5 * time.Minute
)

// Reconciler processes the work queue keys that are enqueued under its Name. Run must be idempotent.
type Reconciler struct {
	Name     string
	ShardBy  string
	Role     string // defaults to RoleControllers
	Periodic []Periodic
	Run      func(ctx context.Context, run *Run, key string) (string, error)
}

// Periodic schedules repeated runs of a reconciler for one work queue key. The schedule begins when a
// [Runner] first starts. [Periodic.Every] is the delay between runs.
type Periodic struct {
	Key   string
	Every time.Duration
}

// Run describes one run of a reconciler and the lease that it runs under.
type Run struct {
	Shard int // number of the shard that the key belongs to; -1 if the reconciler is not sharded
	Lease string
	Epoch int64
	Batch *Batch // the keys that were due at the same time; nil if there were no others
	// Tx runs fn in a transaction that first checks and locks the run's lease. It returns [ErrFenced] if
	// another worker has taken the lease over.
	Tx func(ctx context.Context, fn func(tx pgx.Tx) error) error
}

func (r Reconciler) workerRole() string {
	if r.Role == "" {
		return RoleControllers
	}
	return r.Role
}

func (r Reconciler) repeatInterval(key string) (time.Duration, bool) {
	for _, p := range r.Periodic {
		if p.Key == key {
			return p.Every, true
		}
	}
	return 0, false
}

// Backoff returns the retry delay after the given number of consecutive failures.
func Backoff(attempts int) time.Duration {
	return backoff.Exponential(backoffFirst, backoffLimit, attempts-1)
}
