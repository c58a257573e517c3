package extension

import (
	"context"
	"encoding/json"
	"io/fs"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/schema"
)

// Extension is a component of the control plane. Only Name is required.
type Extension struct {
	Name       string
	Requires   []string // extensions that must also be registered, in any order
	Migrations []Migration
	Parts      []Part // drivers, sinks and other components for use by other extensions
	// API returns the extension's methods. It is called once, during registration.
	API            func(*Context) []Method
	Reconcilers    []Reconciler
	CommandKinds   []command.Kind // host commands that the extension sends; each is registered once, and hosts run only Mesh's own
	Section        func(context.Context, *Context, Node) (Section, error)
	StatusHandlers []StatusHandler
	Catalog        Catalog
	Profiles       []Profile                                              // systems for `mesh machine install`
	CLI            []api.CLICommand                                       // subcommands added to the mesh CLI
	SelfCheck      func(context.Context, *Context) ([]api.Finding, error) // finds problems for `mesh doctor`; must not write
	Start          func(context.Context, *Context) error
	Stop           func(context.Context) error
	// TenantDeleted is a hook that removes one limited batch of a deleted tenant's data. It returns SyncAgain
	// if data may remain, and Done otherwise. The controller calls this hook on every extension, and repeats
	// the whole pass until all of them return Done.
	TenantDeleted func(ctx context.Context, c *Context, tenant string) (string, error)
	// References is a hook that lists the OCI registry content that the extension needs. It must query the
	// database through q.
	//
	// Registry cleanup never deletes the listed content. The mesh switches to a new registry only after
	// checking that the new registry has it. An error from the hook aborts the cleanup or switch.
	References func(ctx context.Context, c *Context, q Queryer) ([]Reference, error)
	// AfterRestore is a hook that resets stale state after a restore from backup. Its changes to tx commit
	// exactly once per restore.
	//
	// A plugin's hook runs during controller startup, the first time the plugin is loaded after the restore.
	// It runs after the migrations and before any Start hook, so c.API is not available yet. If the hook
	// fails, startup fails, and the next startup retries the hook.
	AfterRestore func(ctx context.Context, c *Context, tx pgx.Tx, restore Restore) error
	// Prune deletes up to limits.Batch expired rows and reports whether more may remain. It is called every
	// hour, and again in a new transaction for as long as it returns true.
	Prune func(ctx context.Context, c *Context, tx pgx.Tx, limits PruneLimits) (more bool, err error)

	// Projected lists the extension's access-controlled objects, each with its tenant and labels. Permission
	// checks need this list for roles that are limited to a tenant or label.
	//
	// The controller calls Projected periodically. To update the list sooner, use [Authz] or call
	// Context.Project.
	Projected func(ctx context.Context, c *Context, tx pgx.Tx) ([]Projected, error)

	// Nodes lists all nodes and Pools lists all pool IDs. The controller periodically reruns the per-node and
	// per-pool reconcilers for every entry, in case a work queue item was lost. At most one extension may set
	// each field.
	Nodes func(context.Context, *Context) ([]Node, error)
	Pools func(context.Context, *Context) ([]string, error)
	// Gives holds the service interfaces that this extension implements for other extensions. Only one
	// extension may implement each.
	Gives Ports

	plugin   bool
	pluginID string
}

// Plugin marks an extension as a plugin. A plugin's API methods are served under plugins/<id>/, and the
// permissions they require must have the form mesh:<id>:<verb>. e.Name defaults to id.
func Plugin(id string, e Extension) Extension {
	e.plugin, e.pluginID = true, id
	if e.Name == "" {
		e.Name = id
	}
	return e
}

// PluginID returns the ID that was passed to [Plugin], or "" for another extension.
func (e Extension) PluginID() string { return e.pluginID }

// Catalog lists the permissions (actions) and resource types that an extension adds to access control.
type Catalog struct {
	Actions       []string
	ResourceTypes []string
}

// Migration is a database migration, named <extension>/<nnnn>_<slug>.
type Migration = store.Migration

// Migrations loads an extension's migrations from the files migrations/<nnnn>_<slug>.sql.
func Migrations(files fs.ReadFileFS, extension string) []Migration {
	return store.Embedded(files, extension)
}

// The outcomes of a reconciler's run.
const (
	Done      = work.Done
	SyncAgain = work.SyncAgain
)

// Values of Reconciler.ShardBy, which selects how keys are distributed over workers.
const (
	ShardNode = work.ShardNode
	ShardPool = work.ShardPool
	ShardNone = work.ShardNone
)

// A controller process's roles determine which reconcilers it runs. Each [Reconciler] belongs to one role, by
// default RoleControllers.
const (
	RoleControllers = work.RoleControllers
	RoleScheduler   = work.RoleScheduler
)

// ComposeKind names the reconciler that computes a node's declaration. Its work queue key is the node's name.
// Call Desired.Invalidate to schedule it.
const ComposeKind = "node.compose"

// FollowKind names the reconciler that moves a module's artifacts from a previous registry to the current
// registry. Its work queue key is the module name. The controller waits for this reconciler to finish before
// it plans a push.
const FollowKind = "registry.follow"

// UpstreamsKind names the reconciler that looks up the image tags that builds have used. With the key LocalTagsKey, it
// looks up only those in the mesh's own registry.
const (
	UpstreamsKind = "build.upstreams"
	LocalTagsKey  = "local"
)

// PlaceKind names the reconciler that finds nodes for reservations that are pending or have lost their node.
// Enqueue it with [PlaceKey] after any change that may free capacity. The controller waits for this
// reconciler to finish before it plans a push.
const PlaceKind = "capacity.reservations"

// PlaceKey is the work queue key that makes the [PlaceKind] reconciler check all reservations.
const PlaceKey = "all"

// Reconciler processes items from the work queue. Run is called for each key that is enqueued under Name. It
// is level-triggered: it receives only the key, and must read the current state itself.
type Reconciler struct {
	Name     string
	ShardBy  string // ShardNone (default), ShardNode or ShardPool
	Run      func(ctx context.Context, run *Run, key string) (string, error)
	Periodic []Periodic
	Role     string // which controller processes run it: RoleControllers (default) or RoleScheduler
	// SkipInRehearsal drops its work if the mesh is a rehearsal; see [Restore.Rehearsal].
	SkipInRehearsal bool
}

// Periodic schedules repeated runs of a reconciler for one work queue key. The schedule begins when the
// controller first starts. [Periodic.Every] is the delay between runs and must be at least one second.
type Periodic struct {
	Key   string
	Every time.Duration
}

// Run is passed to a reconciler each time it handles a work item. The process holds a lease for that item; if
// another process takes over the lease, transactions opened through Tx or Transact fail.
type Run struct {
	*Context
	Shard int    // number of the shard that the key belongs to; -1 if the reconciler is not sharded
	Lease string // name of the lease that stops other processes from handling this work item
	Epoch int64
	Tx    func(ctx context.Context, fn func(tx pgx.Tx) error) error
	Batch *work.Batch // the keys that were due at the same time, for [work.ReadShared]
}

// Node identifies the node for which a [Section] is requested.
type Node struct {
	Name   string
	Labels map[string]string
}

// Section is an extension's contribution to one node's declaration. Omitted fields do not erase the
// contributions of other extensions; see [Merge].
//
// Instances, Daemon, Host.Telemetry and Host.Access are reserved: they are merged and signed, but no host reads
// them.
type Section struct {
	Modules   map[string]string
	Resources []schema.Resource
	Host      schema.HostSection
	Devices   schema.DeviceSection
	Instances []json.RawMessage
	Site      schema.SiteSection
	Daemon    json.RawMessage
}

// StatusHandler processes a node's report, inside the transaction that stores the report. Its failure
// rolls back only its own writes. It can be called again for the same report.
type StatusHandler func(ctx context.Context, c *Context, tx pgx.Tx, report schema.Report) error

// Context gives hooks, handlers and reconcilers access to the rest of the system. Each extension has its own
// Context.
type Context struct {
	Ports   // services provided by extensions
	Store   *store.Pool
	Work    Work
	Events  Events
	Desired Desired
	Leases  Leases
	Authz   Authz
	// API calls other extensions' methods with all permissions, for example api.NodeList.Do(ctx, c.API,
	// api.None{}). Each call opens its own transaction, so it fails if the caller already has one open.
	API      Inside
	Registry Registry
	Clock    Clock
	Log      *slog.Logger
	// Parent is set if one of Mesh's own operations, such as a deploy, makes the call. Plugins must not use it.
	Parent parent.Operation
	// TypePrefix is reserved for extensions that delegate authorisation to an external system. They can
	// prepend it to resource types, turning "node" into "mesh-node". Mesh itself does not use it.
	TypePrefix string
	// Transact runs fn in a database transaction, in which fn may call AfterCommit. In a reconciler, the
	// transaction fails if the worker has lost its lease. In a SelfCheck, it is read-only.
	//
	// Writes made through the Work and Events fields are buffered until the next SQL statement or the commit.
	// If such a write fails, that statement or the commit returns the error.
	Transact func(ctx context.Context, fn func(tx pgx.Tx) error) error
	// AfterCommit runs hook after the outermost transaction commits, and never on rollback. It panics unless
	// tx comes from Transact, Run.Tx or MethodContext.Tx. Use hooks only for wake-ups and in-memory state,
	// because the process may die before they run.
	AfterCommit func(tx pgx.Tx, hook func())
	// Sections collects and merges every extension's section of a node's declaration.
	Sections func(ctx context.Context, node Node) (Section, error)
	// HandleReport passes a report to every status handler, each in its own savepoint of tx.
	HandleReport func(ctx context.Context, tx pgx.Tx, report schema.Report) error
	// Project refreshes the table that permission checks use to look up a resource's tenant and labels (see
	// [Authz]). It refreshes the rows of the named extensions, or of all extensions if none is named.
	Project func(ctx context.Context, tx pgx.Tx, extensions ...string) error
	// TenantDeleted calls every extension's TenantDeleted hook once. It returns Done only if every hook
	// returned Done.
	TenantDeleted func(ctx context.Context, tenant string) (string, error)
	// References lists the registry content that extensions depend on. It calls each [Extension.References]
	// hook, in registration order.
	References func(ctx context.Context, q Queryer) ([]Reference, error)
	// Profiles returns all extensions' [Extension.Profiles], by EXTENSION/NAME.
	Profiles func() map[string]Profile
	// Prune calls the named extension's Prune hook once. It returns false if there is no such hook.
	Prune func(ctx context.Context, tx pgx.Tx, extension string, limits PruneLimits) (more bool, err error)
	// Linger returns a context for long polling. The context ends when ctx ends, the timeout passes or the
	// controller starts to shut down. The handler should then return its current result. That lets shutdown
	// proceed, and lets the client poll another controller.
	Linger func(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc)
}

// Clock reports the current time according to the database (the SQL function mesh_now). It queries the
// database periodically and uses Go's monotonic clock in between, so it is unaffected by changes to this
// machine's wall clock.
type Clock interface {
	Now() time.Time
}

// Work adds items to the work queue as part of the given transaction. kind is the name of the reconciler to
// run.
type Work interface {
	Enqueue(ctx context.Context, tx pgx.Tx, kind, key string, notBefore time.Time) error
	EnqueueMany(ctx context.Context, tx pgx.Tx, kind string, keys []string) error
}

// Inside is an API client for use inside the controller. It calls methods directly, without HTTP.
type Inside interface {
	api.Caller
	// For returns an API client that acts on behalf of operator. The audit log records that operator with
	// each call.
	For(operator string) api.Caller
}

// Events publishes events by writing them to the transactional outbox table, as part of the given
// transaction.
type Events interface {
	Publish(ctx context.Context, tx pgx.Tx, events ...Event) error
}

// Event describes a change in the mesh, for delivery to API clients, webhooks and event sinks.
type Event struct {
	Type    string
	Tenant  string // empty if the event belongs to no tenant
	Subject Resource
	Data    any
}

// Desired lets an extension report that a node's desired state has changed. After a call to Invalidate, the
// controller recomputes the node's declaration once tx commits.
type Desired interface {
	Invalidate(ctx context.Context, tx pgx.Tx, node string) error
}

// Leases grants named leases to one holder at a time. Each lease has an epoch, a fencing token that increases
// with each new holder.
type Leases interface {
	Acquire(ctx context.Context, name string, ttl time.Duration) (epoch int64, ok bool, err error)
	Release(ctx context.Context, name string, epoch int64) error
	// Fence checks that the caller still holds the lease, and prevents a takeover until tx ends. epoch is the
	// value that Acquire returned. Fence fails if the lease has changed holders since then.
	Fence(ctx context.Context, tx pgx.Tx, name string, epoch int64) error
}

// Authz records the tenant and labels of each object that permissions apply to, such as a node or module.
// Permission checks read this table when an operator's role is limited to a tenant or label. An extension may
// change only its own rows.
type Authz interface {
	Upsert(ctx context.Context, tx pgx.Tx, resources ...Projected) error
	Remove(ctx context.Context, tx pgx.Tx, resources ...Resource) error
	// SetPending marks existing objects as pending (see [Projected.Pending]). A role that is limited to a
	// tenant or label gives no access to a pending object.
	SetPending(ctx context.Context, tx pgx.Tx, resources ...Resource) error
}

// Projected is the data stored for permission checks on one object, such as a node or a pool: its type and
// ID, its tenant and its labels.
type Projected struct {
	Resource
	Tenant string
	Labels map[string]string
	// Pending, if true, makes permission checks treat the object as having no tenant and no labels. Roles
	// that are limited to a tenant or label then give no access to it.
	Pending bool
}
