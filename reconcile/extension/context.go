package extension

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// fencedIdleTimeout limits how long a transaction may be idle after locking a lease with [Leases.Fence].
const fencedIdleTimeout = 15 * time.Second

func (h *Host) newContext(extension string, ports Ports) *Context {
	c := &Context{
		Ports:         ports,
		Store:         h.config.Store,
		Work:          h.queue,
		Events:        outbox{},
		Desired:       recomposer{h.queue},
		Leases:        namedLeases{h.leases},
		Authz:         authzWriter{extension},
		API:           inProcessCaller{host: h, extension: extension},
		Registry:      h.registry,
		Clock:         h.config.Clock,
		Log:           h.config.Log.With("extension", extension),
		TypePrefix:    h.config.TypePrefix,
		Transact:      h.transact,
		AfterCommit:   work.AfterCommit,
		Sections:      h.Sections,
		HandleReport:  h.HandleReport,
		Project:       h.refreshAuthzTable,
		TenantDeleted: h.runTenantDeletedHooks,
		References:    h.collectReferences,
		Profiles:      h.collectProfiles,
		Prune:         h.callPruneHook,
		Linger:        h.longPollContext,
	}
	if c.Clock == nil {
		c.Clock = h.clock
	}
	if c.Secrets != nil {
		c.Secrets = scopedSecrets{c.Secrets, extension}
	}
	return c
}

// inProcessCaller calls API methods without going through HTTP, using an extension's identity.
type inProcessCaller struct {
	host      *Host
	extension string
	operator  string        // the operator that the extension acts for; may be empty
	open      *atomic.Int32 // number of transactions the caller has open; nil if not tracked
	as        *Caller       // replaces the extension's identity; may be nil
	key       string        // idempotency key; may be empty
	parent    parent.Operation
	steps     parent.Steps // may be nil
}

// For returns a copy of c whose calls are audited as made on behalf of operator.
func (c inProcessCaller) For(operator string) api.Caller {
	c.operator = operator
	return c
}

// As returns a copy of c that has only the permissions of caller, for the steps of a stored operation.
func (c inProcessCaller) As(caller Caller, idempotencyKey string) api.Caller {
	c.as, c.key = &caller, idempotencyKey
	return c
}

// WithParent implements [parent.Carrier].
func (c inProcessCaller) WithParent(operation parent.Operation) api.Caller {
	c.parent = operation
	return c
}

// WithSteps implements [parent.Transactor].
func (c inProcessCaller) WithSteps(steps parent.Steps) api.Caller {
	c.steps = steps
	return c
}

// Post invokes the API method at path and returns its JSON response.
func (c inProcessCaller) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	if c.open != nil && c.open.Load() > 0 {
		return nil, errInTransaction
	}
	caller := Caller{Name: "extension " + c.extension, Actions: []string{"mesh:*:*"}, Extension: c.extension, Operator: c.operator}
	if c.operator != "" {
		caller.Name = c.operator + " through " + c.extension
	}
	if c.as != nil {
		caller = *c.as
	}
	call := &apiCall{caller: caller, parent: c.parent, steps: c.steps, key: c.key, body: body}
	out, err := c.host.invoke(ctx, strings.TrimPrefix(path, DefaultBasePath+"/"), call)
	if err != nil {
		return nil, err
	}
	return encodeJSON(out)
}

// scopedSecrets prefixes secret names with the extension's name.
type scopedSecrets struct {
	Secrets
	extension string
}

func (o scopedSecrets) prefixWithExtensionName(s Secret) Secret {
	return Secret{s.Store, o.extension + "/" + s.Name}
}

func (o scopedSecrets) Put(ctx context.Context, tx pgx.Tx, secret Secret, value []byte) error {
	return o.Secrets.Put(ctx, tx, o.prefixWithExtensionName(secret), value)
}

func (o scopedSecrets) Resolve(ctx context.Context, secret Secret) ([]byte, error) {
	return o.Secrets.Resolve(ctx, o.prefixWithExtensionName(secret))
}

func (o scopedSecrets) Delete(ctx context.Context, tx pgx.Tx, secret Secret) error {
	return o.Secrets.Delete(ctx, tx, o.prefixWithExtensionName(secret))
}

// errInTransaction is returned when an extension calls the API or IAM while it has a transaction open. The
// call would need a second database connection, which could deadlock a small pool.
var errInTransaction = errors.New("cannot call API or IAM inside a transaction: make the call before opening it")

// guardedIAM wraps IAM to forbid permission checks inside a transaction. Such a check would need a second
// database connection while the caller still holds the first.
type guardedIAM struct {
	IAM
	open *atomic.Int32
}

func (o guardedIAM) Decide(ctx context.Context, caller Caller, action string, resources ...Resource) error {
	if o.open.Load() > 0 {
		return errInTransaction
	}
	return o.IAM.Decide(ctx, caller, action, resources...)
}

type transactor = func(ctx context.Context, fn func(tx pgx.Tx) error) error

// forbidAPICallsInTransactions wraps transact so that calls to c.IAM and c.API fail while a transaction is
// open. It modifies c, so each reconciler run or API call needs its own Context.
func (c *Context) forbidAPICallsInTransactions(transact transactor) transactor {
	open := &atomic.Int32{}
	if c.IAM != nil {
		c.IAM = guardedIAM{c.IAM, open}
	}
	if caller, ok := c.API.(inProcessCaller); ok {
		caller.open = open
		c.API = caller
	}
	return func(ctx context.Context, fn func(tx pgx.Tx) error) error {
		open.Add(1)
		defer open.Add(-1)
		return transact(ctx, fn)
	}
}

func (h *Host) longPollContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	stop := context.AfterFunc(h.longPolls, cancel)
	return ctx, func() { stop(); cancel() }
}

// recomposer implements [Desired] by enqueuing work for the reconciler that composes a node's declaration.
type recomposer struct{ work Work }

func (d recomposer) Invalidate(ctx context.Context, tx pgx.Tx, node string) error {
	return d.work.Enqueue(ctx, tx, ComposeKind, node, time.Time{})
}

// namedLeases implements [Leases] for extensions. It rejects the lease names that the work queue uses itself.
type namedLeases struct{ *work.Leases }

func (l namedLeases) Acquire(ctx context.Context, name string, ttl time.Duration) (int64, bool, error) {
	for _, prefix := range []string{"shard:", "singleton:", RoleScheduler + "/"} {
		if strings.HasPrefix(name, prefix) {
			return 0, false, fmt.Errorf("acquire lease %s: the name prefix %q is reserved for the work queue's own leases", name, prefix)
		}
	}
	return l.Leases.Acquire(ctx, name, ttl)
}

// clock extrapolates the database's time using the local monotonic clock. It steps back only if the database's clock is
// set back by more than maxClockDrift. For a smaller correction, it pauses.
type clock struct {
	mu    sync.Mutex
	base  time.Time // the database's time at the last correction
	at    time.Time // local monotonic time of the last correction
	floor time.Time // Now returns no earlier time
}

// syncWithDatabase returns the correction, which is negative if the clock was ahead.
func (c *clock) syncWithDatabase(ctx context.Context, pool *store.Pool) (time.Duration, error) {
	var reading time.Time
	requested := time.Now()
	if err := pool.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&reading); err != nil {
		return 0, fmt.Errorf("read database clock: %w", err)
	}
	return c.correct(reading, requested), nil
}

// correct applies and returns the smallest correction that agrees with a reading. The database may have taken the reading at
// any moment since it was requested, so a slow query alone corrects nothing.
func (c *clock) correct(reading, requested time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	estimate := reading
	if !c.at.IsZero() {
		estimate = c.base.Add(now.Sub(c.at))
	}
	least := reading.Sub(estimate)
	most := least + now.Sub(requested)
	step := min(max(0, least), most)
	if step < -maxClockDrift {
		c.floor = time.Time{}
	} else if estimate.After(c.floor) {
		c.floor = estimate
	}
	c.base = estimate.Add(step)
	c.at = now
	return step
}

// clockSyncInterval is how often the clock is synchronised with the database.
const clockSyncInterval = 15 * time.Second

// maxClockDrift is the largest clock correction that counts as normal drift. A larger correction means that
// the database's clock jumped.
const maxClockDrift = 5 * time.Second

// syncLoop keeps c in step with the database's clock, which may be corrected at any time. If the database's
// clock moves back, syncLoop calls onBackwardJump so that queued work can be rescheduled. It runs until ctx
// is done.
func (c *clock) syncLoop(
	ctx context.Context, pool *store.Pool, every time.Duration, log *slog.Logger, onBackwardJump func(context.Context, time.Duration) error,
) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(every):
		}
		step, err := c.syncWithDatabase(ctx, pool)
		if step.Abs() > maxClockDrift {
			log.Warn("database clock jumped", "back", -step)
			if step < 0 {
				err = onBackwardJump(ctx, -step)
			}
		}
		if err != nil && ctx.Err() == nil {
			log.Debug("failed to synchronise with the database clock", "error", err)
		}
	}
}

// Now returns the database's time, or the local time before the first sync.
func (c *clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at.IsZero() {
		return time.Now()
	}
	if now := c.base.Add(time.Since(c.at)); now.After(c.floor) {
		return now
	}
	return c.floor
}
