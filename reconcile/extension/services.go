package extension

import (
	"context"
	"reflect"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// Ports holds the service interfaces that extensions implement for each other. A field is nil if no extension
// implements it.
type Ports struct {
	// Commands sends work to hosts.
	Commands Commands
	// Quorum handles the approval of command batches.
	Quorum Quorum
	// IAM checks permissions.
	IAM IAM
	// Inventory returns the latest node reports.
	Inventory Inventory
	// Capacity manages reservations on nodes.
	Capacity Capacity
	// Placer changes a module's replicas.
	Placer Placer
	// Devices books the devices that modules claim.
	Devices Devices
	// Secrets stores values that must not appear in the database as plain text.
	Secrets Secrets
	// PKI issues join tokens.
	PKI PKI
	// Workflows runs releases and installs machines; see [api.WorkflowRelease] and [api.WorkflowInstall]. One plugin may
	// implement it too. The plugin then gets all other workflows, and every Abort except that of an installation;
	// [api.ReleaseCancel] still cancels a release.
	Workflows Workflows
	// Usage is reserved for recording tenants' resource usage. No built-in extension provides or calls it.
	Usage Usage
	// Builds, Declarations, ModuleSecrets and Reservations let an extension read another extension's data
	// without importing its package or querying its tables. For example, package inventory uses Builds
	// because importing package builds would create an import cycle.
	Builds        Builds
	Declarations  Declarations
	ModuleSecrets ModuleSecrets
	Reservations  Reservations
	// Environments resolves the roles that are limited to an environment.
	Environments Environments
	// DataBackups returns the backup policy of modules' data.
	DataBackups DataBackups
}

// Commands is the durable queue of commands to hosts.
type Commands interface {
	// Enqueue stores a pending command in tx and returns its ID. It is idempotent for the same key and node.
	Enqueue(ctx context.Context, tx pgx.Tx, c Command) (id string, err error)
	// Cancel cancels a command. If the command was already sent to the host, its result is discarded.
	Cancel(ctx context.Context, tx pgx.Tx, id string) error
}

// Command is a one-off operation, such as a restart, that the controller asks a node's host to perform.
type Command struct {
	Node    string
	Kind    string // name of a command kind listed in some extension's CommandKinds
	Payload any    // the command's input; its Go type must be the one registered for Kind
	// Key is the command's idempotency key, generated if empty. To have a reconciler run when the command
	// expires or times out, start Key with "<reconciler name>:<work queue key>:".
	Key      string
	By       string    // who requested the command
	NotAfter time.Time // deadline for starting the command
	// Batch is the ID of the command's batch, if any. The command is held until the batch is approved.
	Batch string
	// Subject is what the batch's scope must list, if the node only passes the command on. It defaults to Node.
	Subject string
}

// BatchCommands is optionally implemented by a command queue that can hold batches for approval.
type BatchCommands interface {
	Commands
	// CreateBatch creates a batch. Enqueue its commands with the returned ID.
	CreateBatch(ctx context.Context, tx pgx.Tx, b Batch) (api.BatchOut, error)
	// ReleaseBatch allows a batch's waiting commands to be sent to their nodes. CancelBatch cancels them.
	ReleaseBatch(ctx context.Context, tx pgx.Tx, id string) error
	CancelBatch(ctx context.Context, tx pgx.Tx, id, why string) error
}

// Batch describes a group of commands for many nodes. Only commands listed in Scope can be added to the
// batch.
type Batch struct {
	Tenant   string // owner of the nodes; empty for no tenant
	Scope    []api.BatchLeaf
	Reason   string
	NotAfter time.Time // expiry; defaults to one day from now
	By       string    // the requester
}

// Quorum decides whether a batch of commands needs approval from other operators.
type Quorum interface {
	Create(ctx context.Context, tx pgx.Tx, b Batch) (api.BatchOut, error)
	// Admit reports whether a host command must be held until its batch is approved. It returns an error if
	// the batch does not cover this node and command kind.
	Admit(ctx context.Context, tx pgx.Tx, batch, node, kind string) (held bool, err error)
}

// IAM checks permissions. Decide uses its own connection, so it fails if the caller has a transaction open.
type IAM interface {
	// Decide returns an [api.Error] unless the caller may perform action on all the resources. If no
	// resources are given, the caller needs the permission for the whole mesh.
	Decide(ctx context.Context, caller Caller, action string, resources ...Resource) error
	// Who returns the names of the operators that may perform action anywhere in the mesh.
	Who(ctx context.Context, tx pgx.Tx, action string) ([]string, error)
}

// Inventory gives access to node reports.
type Inventory interface {
	// Get returns a node's latest report, or nil if it has not reported yet.
	Get(ctx context.Context, node string) (*schema.Report, error)
}

// Capacity manages reservations and module placement.
type Capacity interface {
	// Reserve creates a reservation in tx, subject to the tenant's quota. If no node fits, the reservation
	// stays pending.
	//
	// admission describes the caller to the scheduler's plugins, which may reject the reservation. Get it
	// from [MethodContext.Admission], or pass nil to skip that check.
	Reserve(ctx context.Context, tx pgx.Tx, in api.ReservationIn, admission *placement.Admission) (api.Reservation, error)
	// Release frees the allocation with the given ID. An allocation is the capacity that a reservation holds
	// on one node. Releasing a reservation's last allocation ends the reservation.
	Release(ctx context.Context, tx pgx.Tx, allocation string) error
	// Elsewhere previews a drain: for each module that the scheduler placed on node, it reports where the
	// module would move.
	//
	// Leave performs those moves for the given modules, or for all of them if modules is nil.
	Elsewhere(ctx context.Context, tx pgx.Tx, node string) (map[string]api.Instead, error)
	Leave(ctx context.Context, tx pgx.Tx, node string, modules []string) (map[string]api.Instead, error)
	// Admit checks whether an operator may assign module to node directly. It fails if the assignment
	// conflicts with a reservation or a scheduler plugin rejects it. A nil admission skips the plugins.
	Admit(ctx context.Context, tx pgx.Tx, module, node string, admission *placement.Admission) error
	// Placements lists all placements. A placement is a request that the scheduler choose nodes from a pool
	// for a module.
	//
	// Place creates or replaces a placement. Replacing overwrites everything, including the settings,
	// bindings and pin.
	Placements(ctx context.Context, q Queryer) ([]api.PlaceIn, error)
	Place(ctx context.Context, tx pgx.Tx, by Caller, in api.PlaceIn) (api.PlaceOut, error)
}

// Queryer is a connection pool or a transaction.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Secret identifies a secret that an extension stores. Secret names are scoped to the extension.
type Secret struct {
	Store string // ID of a [SecretStore] driver; empty for Mesh's built-in secret storage
	Name  string
}

// Secrets stores secrets in the built-in store or in a [SecretStore].
type Secrets interface {
	Put(ctx context.Context, tx pgx.Tx, secret Secret, value []byte) error
	// Resolve returns the secret's value, or a NOT_FOUND error.
	Resolve(ctx context.Context, secret Secret) ([]byte, error)
	Delete(ctx context.Context, tx pgx.Tx, secret Secret) error
}

// SecretStore is a driver for an external secret store. Put is called before the caller's transaction commits
// and may be repeated. Delete is called after the commit.
//
// It receives only the secrets whose [Secret.Store] names it. Mesh's own stay in the database, so that a backup has them.
type SecretStore interface {
	Put(ctx context.Context, name string, value []byte) error
	// Get returns nil if the secret does not exist.
	Get(ctx context.Context, name string) ([]byte, error)
	Delete(ctx context.Context, name string) error
}

// PKI issues credentials for joining the mesh.
type PKI interface {
	// IssueJoinToken creates a single-use token with which a machine can join as the given node.
	IssueJoinToken(ctx context.Context, tx pgx.Tx, in api.NodeInviteIn, by string) (api.NodeInviteOut, error)
}

// Workflows starts and aborts long-running operations that do not fit in a single command to a node.
type Workflows interface {
	Start(ctx context.Context, tx pgx.Tx, kind string, input any) (id string, err error)
	Abort(ctx context.Context, tx pgx.Tx, id string) error
}

// Usage records a tenant's resource usage.
type Usage interface {
	Record(ctx context.Context, tx pgx.Tx, tenant, resource string, amount float64, from, to time.Time) error
}

// Registry is a read-only view of the registered extensions.
type Registry interface {
	// Extensions returns the extension names in registration order.
	Extensions() []string
	Hosted(extension string) bool
	Reconciles(reconciler string) bool
	CommandKind(name string) (command.Kind, bool)
	// Parts returns every registered [Part] of the given kind, such as all audit sinks, in registration
	// order.
	Parts(kind string) []Part
	// Actions and ResourceTypes return the permissions and resource types that all extensions declare in
	// their [Catalog].
	Actions() []string
	ResourceTypes() []string
	CLI() []api.CLICommand
}

// registerProvidedServices registers the service interfaces that extension e implements (its Gives field). It
// records an error for each one that another extension already implements.
func (r *registration) registerProvidedServices(e Extension) {
	provided, all := reflect.ValueOf(e.Gives), reflect.ValueOf(&r.ports).Elem()
	for i := range provided.NumField() {
		if provided.Field(i).IsNil() {
			continue
		}
		port := provided.Type().Field(i).Name
		if port == "Workflows" && r.addWorkflows(e) {
			continue
		}
		if owner, ok := r.providers[port]; ok {
			r.addProblem("extensions %s and %s both implement the service Ports.%s", owner, e.Name, port)
			continue
		}
		r.providers[port] = e.Name
		all.Field(i).Set(provided.Field(i))
	}
}
