package retention

import (
	"context"
	"embed"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Kinds of work queue item that this extension processes. A workRetain item's key is the ID of a retention
// run.
const (
	workRetain = "registry.retain"
	workScan   = "registry.look"
)

// Config configures the retention extension.
type Config struct {
	// Registry returns a client with list, pull, delete and garbage-collection access.
	Registry func(ctx context.Context, q inventory.Queryer) (*registry.Client, error)
	// Interval is the time between periodic scans; 0 disables them.
	Interval time.Duration
	// Automatic carries out the plans of periodic scans, and starts further runs while the registry's disk is low.
	Automatic bool
}

// Retention deletes unreferenced content from the registry.
type Retention struct {
	config Config
}

// New creates the extension.
func New(config Config) *Retention { return &Retention{config: config} }

// Extension returns the extension for the controller to register.
func (r *Retention) Extension() extension.Extension {
	type mc = extension.MethodContext
	e := extension.Extension{
		Name:       "retention",
		Requires:   []string{"inventory", "builds", "delivery", "capacity"},
		Migrations: store.Embedded(migrationFiles, "retention"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.RegistryPlan, extension.Options{LongPoll: true, Validate: extension.Valid(validatePlanRequest)},
					func(ctx context.Context, c *mc, in api.RegistryPlanIn) (api.Retention, error) {
						return r.requestRetentionPlan(ctx, c, in)
					}),
				extension.Handle(api.RegistryRetain, extension.Options{LongPoll: true},
					func(ctx context.Context, c *mc, in api.RegistryRetainIn) (api.Retention, error) {
						return r.applyRetentionPlan(ctx, c, in.ID)
					}),
			}
		},
		Catalog: extension.Catalog{Actions: []string{api.RegistryPlan.Action, api.RegistryRetain.Action}},
		Reconcilers: []extension.Reconciler{
			{Name: workRetain, ShardBy: extension.ShardNone, Run: r.advanceRetentionRun},
			{Name: workRelieve, ShardBy: extension.ShardNone, Run: r.startRelief},
		},
		SelfCheck:    checkLastRegistryCleanup,
		AfterRestore: restartGracePeriods,
	}
	if r.config.Automatic {
		e.StatusHandlers = []extension.StatusHandler{queueRelief}
	}
	if r.config.Interval > 0 {
		e.Reconcilers = append(e.Reconcilers, extension.Reconciler{
			Name: workScan, ShardBy: extension.ShardNone, Run: startPeriodicScan,
			Periodic: []extension.Periodic{{Key: "all", Every: r.config.Interval}},
		})
	}
	return e
}

func validatePlanRequest(in api.RegistryPlanIn) error {
	switch {
	case in.ID == "" && in.Keep < 1:
		return errors.New("keep: must be at least 1, because the newest manifest of each module is always retained")
	case in.Grace < 0:
		return errors.New("grace: must be 0 or a positive number of seconds")
	}
	return nil
}

// Timeout and poll interval of calls that wait for a retention run.
const (
	waitTimeout  = 5 * time.Second
	pollInterval = 100 * time.Millisecond
)

// requestRetentionPlan starts a scan for registry content that can be deleted, and long-polls for the result.
// If in.ID names an existing scan, it waits for that scan instead of starting one.
func (r *Retention) requestRetentionPlan(ctx context.Context, c *extension.MethodContext, in api.RegistryPlanIn) (api.Retention, error) {
	id := in.ID
	if id == "" {
		err := c.Transact(ctx, func(tx pgx.Tx) (err error) {
			id, err = createRetentionRun(ctx, c.Context, tx, c.Caller.Name, in)
			return err
		})
		if err != nil {
			return api.Retention{}, err
		}
	}
	out, err := waitForRetentionState(ctx, c.Store, id, func(state string) bool { return state != api.RetentionLooking })
	if err != nil || out.Plan == nil {
		return out, err
	}
	out.Plan.Items, err = readPlanItems(ctx, c.Store, id)
	return out, err
}

// startPeriodicScan queues a scan for unneeded registry content. Content can be deleted only after a grace
// period, counted from the first scan that finds it unneeded. Without periodic scans, the grace period would
// not begin until an operator requested a scan.
func startPeriodicScan(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := createRetentionRun(ctx, run.Context, tx, "", api.RegistryPlanIn{Keep: api.DefaultKeep, Grace: int64(api.DefaultGrace / time.Second)})
		return err
	})
}

// waitForRetentionState polls a retention run until isAwaitedState returns true or waitTimeout passes. It
// returns the run in either case.
func waitForRetentionState(ctx context.Context, pool *store.Pool, id string, isAwaitedState func(state string) bool) (api.Retention, error) {
	for deadline := time.Now().Add(waitTimeout); ; {
		found, err := readRetentionRun(ctx, pool, id)
		switch {
		case err != nil:
			return api.Retention{}, err
		case found == nil:
			return api.Retention{}, errPlanNotFound
		case isAwaitedState(found.State), time.Now().After(deadline):
			return found.Retention, nil
		}
		select {
		case <-ctx.Done():
			return api.Retention{}, ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

var errPlanNotFound = &api.Error{Code: api.CodeNotFound, Message: "retention plan not found; newer plans may have replaced it",
	Remedy: "run mesh registry retain to create a new plan"}
