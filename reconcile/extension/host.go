package extension

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
)

//go:embed migrations/*.sql
var coreMigrationFiles embed.FS

// Schema is the database schema that the controller owns.
const Schema = "mesh"

// DefaultBasePath is the default URL prefix of API methods.
const DefaultBasePath = "/api/mesh"

// DefaultTypePrefix is the default value of [Context.TypePrefix].
const DefaultTypePrefix = "mesh-"

// Config configures a [Host]. [New] needs only Extensions; [Host.Initialize] also needs Store.
type Config struct {
	Store      *store.Pool
	Extensions []Extension
	Plugins    []Extension // extensions created with [Plugin]; registered after those in Extensions
	Parts      []Part      // drivers, sinks and other components that belong to no extension
	// Report is called with every node's report after all extensions' status handlers.
	Report     StatusHandler
	Log        *slog.Logger
	ID         string // unique among running processes; generated if empty
	Mesh       string // the mesh's name
	Version    string // controller version
	BasePath   string // defaults to DefaultBasePath
	Roles      []string
	TypePrefix string // see Context.TypePrefix; defaults to DefaultTypePrefix
	Clock      Clock  // for simulations; defaults to the database's clock
	// Table maps each API route (group/method) to the permission that the route should require. Initialize
	// fails if a method requires a different permission, and SelfCheck reports methods that are missing from
	// the map. A nil map disables both checks.
	Table map[string]string
	// Manual disables the workers, so that reconcilers run only when Tick is called.
	Manual bool
	// Work sets the workers' intervals and concurrency.
	Work WorkConfig
}

// WorkConfig tunes the workers; zero values take the defaults of package work.
type WorkConfig struct {
	LeaseTTL    time.Duration
	Poll        time.Duration
	Resync      time.Duration
	Concurrency int
}

// Host runs the controller's extensions: it serves their API methods and runs their reconcilers. It is
// unrelated to mesh-host, the agent on each node.
type Host struct {
	config      Config
	extensions  []Extension
	context     *Context            // context of the built-in server extension
	contexts    map[string]*Context // each extension's Context, keyed by extension name
	registry    *hostRegistry
	leases      *work.Leases
	queue       *work.Queue
	clock       *clock
	metrics     *metrics
	methods     map[string]*route // API methods, keyed by URL path relative to the API's base path
	order       []string          // the keys of methods, in registration order
	migrations  []store.Migration
	runners     []*work.Runner
	openSlots   chan struct{} // semaphore for unauthenticated calls
	openTimeout time.Duration // time limit for reading an unauthenticated request's body; shorter in tests
	fileTimeout time.Duration // time limit for each write of a file download; shorter in tests

	longPolls       context.Context // cancelled at shutdown to end long polls
	cancelLongPolls context.CancelFunc
	ready           atomic.Bool
	started         []Extension
	stop            context.CancelFunc
	workers         sync.WaitGroup
	rehearsal       atomic.Bool // see [Host.IsRehearsal]
}

// route is a registered method with its path and owning extension.
type route struct {
	Method
	owner  string
	plugin bool
	path   string
}

// New registers the extensions and checks everything that needs no database. Its error is an
// INVALID_CONFIG [api.Error] naming every problem.
func New(config Config) (*Host, error) {
	h := &Host{
		config: withDefaults(config), methods: map[string]*route{},
		openSlots: make(chan struct{}, maxOpenCalls), openTimeout: openBodyTimeout, fileTimeout: fileWriteTimeout,
	}
	h.longPolls, h.cancelLongPolls = context.WithCancel(context.Background())
	h.extensions = slices.Concat([]Extension{h.serverExtension()}, config.Extensions, config.Plugins)
	h.queue = work.NewQueue(h.config.ID)
	h.clock = &clock{}
	h.metrics = newMetrics()
	h.leases = work.NewLeases(h.config.Store, h.config.ID, fencedIdleTimeout)

	r := newRegistration()
	for _, p := range config.Plugins {
		if !p.plugin {
			r.addProblem("plugin %q was not created by Plugin", p.Name)
		}
	}
	r.migrations = coreMigrations()
	// The first extension is the built-in "server". checkExtensions would reject its reserved name, so
	// register its actions and resource types separately.
	r.registerPermissionActions(h.extensions[0])
	r.registerParts("the program", config.Parts)
	r.checkExtensions(h.extensions[1:])
	h.migrations = r.migrations
	h.registry = &hostRegistry{extensions: h.extensions, parts: r.allParts, actions: r.actions}
	h.extensions[0].Reconcilers = h.builtInReconcilers()
	h.contexts = map[string]*Context{}
	for _, e := range h.extensions {
		h.contexts[e.Name] = h.newContext(e.Name, r.ports)
	}
	h.context = h.contexts[h.extensions[0].Name]
	for _, e := range h.extensions {
		h.registerAPIMethods(r, e)
	}
	for _, command := range h.registry.CLI() {
		if h.methods[command.Method] == nil {
			r.addProblem("extension %s: CLI command %s calls unknown API method %q", r.cli[command.Name], command.Name, command.Method)
		}
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	h.createWorkQueueRunners()
	return h, nil
}

func withDefaults(c Config) Config {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.ID == "" {
		host, _ := os.Hostname()
		c.ID = fmt.Sprintf("%s-%d-%s", host, os.Getpid(), rand.Text()[:6])
	}
	if c.BasePath == "" {
		c.BasePath = DefaultBasePath
	}
	if c.TypePrefix == "" {
		c.TypePrefix = DefaultTypePrefix
	}
	if len(c.Roles) == 0 {
		c.Roles = []string{RoleControllers, RoleScheduler}
	}
	return c
}

func coreMigrations() []store.Migration {
	return append(work.Migrations(), store.Embedded(coreMigrationFiles, "core")...)
}

func (h *Host) registerAPIMethods(r *registration, e Extension) {
	if e.API == nil {
		return
	}
	defer func() {
		if p := recover(); p != nil {
			r.addProblem("extension %s: API panicked: %v", e.Name, p)
		}
	}()
	for _, m := range e.API(h.contexts[e.Name]) {
		path := r.addRoute(e, m)
		h.methods[path] = &route{Method: m, owner: e.Name, plugin: e.plugin, path: path}
		h.order = append(h.order, path)
	}
}

func (h *Host) createWorkQueueRunners() {
	var reconcilers []work.Reconciler
	for _, e := range h.extensions {
		for _, r := range e.Reconcilers {
			reconcilers = append(reconcilers, h.adaptReconciler(e, r))
		}
	}
	for _, role := range h.config.Roles {
		h.runners = append(h.runners, work.NewRunner(work.Config{
			Store: h.config.Store, Queue: h.queue, ID: h.config.ID, Role: role,
			Reconcilers: reconcilers, Keys: h.listNodeOrPoolNames, Log: h.config.Log, Observe: h.metrics.observeRun,
			LeaseTTL: h.config.Work.LeaseTTL, Poll: h.config.Work.Poll,
			Resync: h.config.Work.Resync, Concurrency: h.config.Work.Concurrency,
		}))
	}
}

// adaptReconciler converts r to a work.Reconciler whose runs receive the extension's Context.
func (h *Host) adaptReconciler(e Extension, r Reconciler) work.Reconciler {
	periodic := make([]work.Periodic, len(r.Periodic))
	for i, p := range r.Periodic {
		periodic[i] = work.Periodic(p)
	}
	return work.Reconciler{
		Name: r.Name, ShardBy: cmp.Or(r.ShardBy, ShardNone), Role: r.Role, Periodic: periodic,
		Run: func(ctx context.Context, run *work.Run, key string) (string, error) {
			if r.SkipInRehearsal && h.IsRehearsal() {
				return Done, nil
			}
			c := *h.contexts[e.Name]
			c.Transact = c.forbidAPICallsInTransactions(run.Tx)
			c.Log = c.Log.With("reconciler", r.Name, "key", key)
			return r.Run(ctx, &Run{Context: &c, Shard: run.Shard, Lease: run.Lease, Epoch: run.Epoch, Tx: c.Transact, Batch: run.Batch}, key)
		},
	}
}

// listNodeOrPoolNames returns all node names or all pool IDs, depending on shardBy. The work queue
// periodically reconciles every node or pool, to recover from lost queue entries.
func (h *Host) listNodeOrPoolNames(ctx context.Context, shardBy string) ([]string, error) {
	var keys []string
	for _, e := range h.extensions {
		switch {
		case shardBy == ShardNode && e.Nodes != nil:
			nodes, err := e.Nodes(ctx, h.contexts[e.Name])
			if err != nil {
				return nil, err
			}
			for _, n := range nodes {
				keys = append(keys, n.Name)
			}
		case shardBy == ShardPool && e.Pools != nil:
			return e.Pools(ctx, h.contexts[e.Name])
		}
	}
	return keys, nil
}

// Initialize prepares and starts the extensions. It first validates the API methods' permissions, runs the
// migrations, synchronises the clock and runs pending AfterRestore hooks. It then starts the extensions in
// order, followed by the workers.
//
// If an extension fails to start, those already started are stopped in reverse order.
func (h *Host) Initialize(ctx context.Context) error {
	if err := h.checkMethodActions(); err != nil {
		return err
	}
	if err := store.Expand(ctx, h.config.Store, Schema, h.migrations); err != nil {
		return err
	}
	if _, err := h.clock.syncWithDatabase(ctx, h.config.Store); err != nil {
		return err
	}
	if err := h.transact(ctx, func(tx pgx.Tx) error { return h.runRestoreHooks(ctx, tx) }); err != nil {
		return err
	}
	rehearsal, err := IsRehearsal(ctx, h.config.Store)
	if err != nil {
		return err
	}
	h.rehearsal.Store(rehearsal)
	for _, e := range h.extensions {
		if err := h.startExtension(ctx, e); err != nil {
			return errors.Join(fmt.Errorf("start extension %s: %w", e.Name, err), h.stopExtensions(context.WithoutCancel(ctx)))
		}
	}
	if !h.config.Manual {
		h.startWorkers()
	}
	h.ready.Store(true)
	return nil
}

// checkMethodActions validates the permission (action) that each API method requires. It needs every
// extension's [Catalog], so it runs after registration. It does not use the database.
func (h *Host) checkMethodActions() error {
	r := &registration{}
	for _, path := range h.order {
		m := h.methods[path]
		if !h.registry.actions[m.Action] {
			r.addProblem("extension %s: method %s: action %s is not in any catalog", m.owner, path, m.Action)
		}
		if want, ok := h.config.Table[path]; ok && want != m.Action {
			r.addProblem("extension %s: method %s: the method table requires action %s, got %s", m.owner, path, want, m.Action)
		}
	}
	return r.err()
}

// recoverAsError turns a hook's panic into an error. It must be deferred directly.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}

func (h *Host) startExtension(ctx context.Context, e Extension) (err error) {
	defer recoverAsError(&err)
	if e.Start != nil {
		if err := e.Start(ctx, h.contexts[e.Name]); err != nil {
			return err
		}
	}
	h.started = append(h.started, e)
	return nil
}

func (h *Host) startWorkers() {
	ctx, cancel := context.WithCancel(context.Background())
	h.stop = cancel
	h.workers.Go(func() { h.clock.syncLoop(ctx, h.config.Store, clockSyncInterval, h.config.Log, h.rewindDueTimes) })
	for _, runner := range h.runners {
		h.workers.Go(func() { runner.Serve(ctx) })
	}
}

// rewindDueTimes compensates for the database's clock being set back: it subtracts clockJump from the due
// time of all queued work. Every controller detects the jump, so a lease ensures that only one of them
// subtracts.
func (h *Host) rewindDueTimes(ctx context.Context, clockJump time.Duration) error {
	_, first, err := h.leases.Acquire(ctx, "clock-set-back", 2*clockSyncInterval)
	if err != nil || !first {
		return err
	}
	return work.RewindDueTimes(ctx, h.config.Store, clockJump)
}

// Leave prepares for shutdown by making all long polls return their current result. New API calls are still
// accepted.
func (h *Host) Leave() { h.cancelLongPolls() }

// Stop rejects new calls, stops the workers and then stops the extensions in reverse order.
func (h *Host) Stop(ctx context.Context) error {
	h.ready.Store(false)
	h.Leave()
	var errs []error
	if h.stop != nil {
		h.stop()
		h.workers.Wait()
	} else if len(h.started) > 0 {
		for _, runner := range h.runners {
			errs = append(errs, runner.Leave(ctx))
		}
	}
	errs = append(errs, h.stopExtensions(ctx))
	return errors.Join(errs...)
}

func (h *Host) stopExtensions(ctx context.Context) error {
	var errs []error
	for _, e := range slices.Backward(h.started) {
		if e.Stop == nil {
			continue
		}
		if err := e.Stop(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop extension %s: %w", e.Name, err))
		}
	}
	h.started = nil
	return errors.Join(errs...)
}

// Tick runs the named reconciler on one batch of due work queue keys, and returns the number of keys
// processed.
func (h *Host) Tick(ctx context.Context, reconciler string) (int, error) {
	for _, runner := range h.runners {
		if runner.Has(reconciler) {
			return runner.Tick(ctx, reconciler)
		}
	}
	return 0, &api.Error{Code: api.CodeNotFound, Message: "reconciler " + reconciler + " is not running in this controller process"}
}

// Beat renews this controller's work queue leases and enqueues the reconcilers' periodic work. It is needed
// only with Config.Manual.
func (h *Host) Beat(ctx context.Context) error {
	for _, runner := range h.runners {
		if err := runner.Beat(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Names lists the registered extensions in order, starting with the built-in "server".
func (h *Host) Names() []string {
	return h.registry.Extensions()
}

// Migrations returns all migrations of the controller's schema, in order.
func (h *Host) Migrations() []store.Migration { return h.migrations }

// Context returns a [Context] for controller code that runs outside any extension.
func (h *Host) Context() *Context { return h.context }

// Ready reports whether all extensions have started and Stop has not been called.
func (h *Host) Ready() bool { return h.ready.Load() }

// Sections collects every extension's section of a node's declaration and merges them in registration order.
func (h *Host) Sections(ctx context.Context, node Node) (Section, error) {
	var sections []Section
	for _, e := range h.extensions {
		if e.Section == nil {
			continue
		}
		s, err := e.Section(ctx, h.contexts[e.Name], node)
		if err != nil {
			return Section{}, fmt.Errorf("extension %s: compute its section of the declaration for node %s: %w", e.Name, node.Name, err)
		}
		sections = append(sections, s)
	}
	return Merge(sections...), nil
}

func (h *Host) transact(ctx context.Context, fn func(tx pgx.Tx) error) error {
	return work.Transact(ctx, h.config.Store, fn)
}
