package work

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// ErrFenced is returned when a transaction's lease has been taken over.
var ErrFenced = errors.New("lease was taken over by another holder")

var (
	//go:embed sql/fence.sql
	fenceSQL string
	//go:embed sql/lease_create.sql
	leaseCreateSQL string
	//go:embed sql/lease_take.sql
	leaseTakeSQL string
	//go:embed sql/lease_held.sql
	leaseHeldSQL string
	//go:embed sql/lease_release.sql
	leaseReleaseSQL string
)

// Leases acquires and releases named leases on behalf of one holder.
type Leases struct {
	pool   *store.Pool
	holder string
	idle   time.Duration // how long a transaction that has locked a lease may be idle before PostgreSQL aborts it
}

// NewLeases returns a manager that acquires leases under the name holder.
//
// idleTimeout limits how long a transaction may stay idle after it locks a lease with [Leases.Fence].
// PostgreSQL then aborts the transaction, so that a paused process cannot stop another from taking over the
// lease.
func NewLeases(pool *store.Pool, holder string, idleTimeout time.Duration) *Leases {
	return &Leases{pool: pool, holder: holder, idle: idleTimeout}
}

// Acquire takes a free lease or renews one that this holder already has. It returns false if the lease has
// another holder.
func (l *Leases) Acquire(ctx context.Context, name string, ttl time.Duration) (epoch int64, ok bool, err error) {
	if err := l.ensureLeaseRows(ctx, []string{name}); err != nil {
		return 0, false, err
	}
	// First try to renew the lease, in case this holder already has it. Renewal does not change the epoch
	// (fencing token).
	err = l.pool.QueryRow(ctx, `
UPDATE mesh.lease_expiry SET expires = mesh.mesh_now() + $3::interval
WHERE name = $1 AND holder = $2 RETURNING epoch`, name, l.holder, ttl).Scan(&epoch)
	if err == nil {
		return epoch, true, nil
	}
	if !errors.Is(err, pgx.ErrNoRows) {
		return 0, false, fmt.Errorf("acquire lease %s: %w", name, err)
	}
	taken, err := l.acquireFreeLeases(ctx, []string{name}, ttl, nil)
	if err != nil {
		return 0, false, err
	}
	epoch, ok = taken[name]
	return epoch, ok, nil
}

// Release frees the lease. It does nothing if the lease has been taken over.
func (l *Leases) Release(ctx context.Context, name string, epoch int64) error {
	return l.releaseLeases(ctx, map[string]int64{name: epoch})
}

// Fence verifies that the caller still holds a lease, and blocks any takeover until tx ends. epoch is the
// fencing token that Acquire returned. If the lease has been taken over since then, Fence returns
// [ErrFenced].
func (l *Leases) Fence(ctx context.Context, tx pgx.Tx, name string, epoch int64) error {
	return scanLeaseCheckResult(tx.QueryRow(ctx, fenceSQL, l.leaseCheckQueryArgs(name, epoch)...), name, epoch)
}

func (l *Leases) leaseCheckQueryArgs(name string, epoch int64) []any {
	return []any{name, epoch, fmt.Sprintf("%dms", l.idle.Milliseconds())}
}

// scanLeaseCheckResult reads the result of fenceSQL, which checks that a lease is still held. It returns
// ErrFenced if the lease was taken over.
func scanLeaseCheckResult(row pgx.Row, name string, epoch int64) error {
	var set string
	err := row.Scan(&set)
	if errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("check and lock lease %s at epoch %d: %w", name, epoch, ErrFenced)
	}
	if err != nil {
		return fmt.Errorf("check and lock lease %s: %w", name, err)
	}
	return nil
}

func (l *Leases) ensureLeaseRows(ctx context.Context, names []string) error {
	return store.Exec(ctx, l.pool, "create leases in the database", leaseCreateSQL, names)
}

// acquireFreeLeases tries to acquire each named lease, skipping any that are already held. It returns the
// fencing token of each acquired lease, by name. If worker is nil, the leases expire after ttl. Otherwise
// they last as long as that worker is alive.
func (l *Leases) acquireFreeLeases(ctx context.Context, names []string, ttl time.Duration, worker *string) (map[string]int64, error) {
	if len(names) == 0 {
		return nil, nil
	}
	rows, err := l.pool.Query(ctx, leaseTakeSQL, names, l.holder, ttl, worker)
	if err != nil {
		return nil, fmt.Errorf("acquire leases: %w", err)
	}
	taken, err := scanLeaseEpochs(rows)
	if err != nil {
		return nil, fmt.Errorf("acquire work queue leases: %w", err)
	}
	return taken, nil
}

// readWorkerLeaseEpochs returns the epoch (fencing token) of each lease that worker holds according to the
// database. This may differ from the worker's in-memory list.
func (l *Leases) readWorkerLeaseEpochs(ctx context.Context, worker string) (map[string]int64, error) {
	rows, err := l.pool.Query(ctx, leaseHeldSQL, worker)
	if err != nil {
		return nil, fmt.Errorf("list leases held by worker %s: %w", worker, err)
	}
	held, err := scanLeaseEpochs(rows)
	if err != nil {
		return nil, fmt.Errorf("list leases held by worker %s: %w", worker, err)
	}
	return held, nil
}

func (l *Leases) releaseLeases(ctx context.Context, held map[string]int64) error {
	if len(held) == 0 {
		return nil
	}
	names, epochs := splitLeaseNamesAndEpochs(held)
	return store.Exec(ctx, l.pool, "release leases", leaseReleaseSQL, l.holder, names, epochs)
}

func scanLeaseEpochs(rows pgx.Rows) (map[string]int64, error) {
	epochs := map[string]int64{}
	var name string
	var epoch int64
	_, err := pgx.ForEachRow(rows, []any{&name, &epoch}, func() error {
		epochs[name] = epoch
		return nil
	})
	return epochs, err
}

func splitLeaseNamesAndEpochs(held map[string]int64) (names []string, epochs []int64) {
	for name := range held {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		epochs = append(epochs, held[name])
	}
	return names, epochs
}
