package operations

import (
	"context"
	"embed"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/broadcast"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

//go:embed migrations/*.sql
var migrations embed.FS

// workKind names the reconciler that advances an operation. Its key is the operation's ID.
const workKind = "operation"

// task is the request and progress of one kind of operation. It is stored as JSON.
type task interface {
	// advance runs steps until the operation has succeeded, or returns errWaiting. An [api.Error] fails the operation, and
	// any other error is retried. Changes to the task and the operation are stored afterwards.
	advance(ctx context.Context, r *runner) error
}

// cleanedTask is a task that holds something. cleanUp runs in the transaction that ends the operation, with any result.
type cleanedTask interface {
	cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error
}

// kind defines one kind of operation.
type kind struct {
	newTask func() task
	action  string // the permission that starts and cancels it
}

var kinds = map[api.OperationKind]kind{
	api.KindDeploy:    {func() task { return &deploy{} }, api.OperationDeploy.Action},
	api.KindDeployAll: {func() task { return &deployAll{} }, api.OperationDeployAll.Action},
	api.KindLaunch:    {func() task { return &launch{} }, api.OperationLaunch.Action},
	api.KindRemove:    {func() task { return &removalTask{} }, api.OperationRemove.Action},
	api.KindDrain:     {func() task { return &drainTask{} }, api.OperationDrain.Action},
	api.KindRestart:   {func() task { return &restartTask{} }, api.OperationRestart.Action},
}

type service struct {
	ext     *extension.Context
	points  restorepoint.Service
	builds  *builds.Builds
	changed broadcast.Signal // this controller has changed an operation

	mu    sync.Mutex
	waits map[string]bool // the long polls in progress; see [runner.wakeAfter]
}

// Extension returns the extension to register with the controller.
func Extension(points restorepoint.Service, b *builds.Builds) extension.Extension {
	s := &service{points: points, builds: b, waits: map[string]bool{}}
	return extension.Extension{
		Name:       "operations",
		Requires:   []string{"releases", "removal", "tenancy"},
		Migrations: extension.Migrations(migrations, "operations"),
		API:        s.apiMethods,
		Reconcilers: []extension.Reconciler{
			{Name: workKind, ShardBy: extension.ShardNone, Run: s.reconcile},
			{Name: tenantKind, ShardBy: extension.ShardNone, Run: s.reconcileTenant},
		},
		TenantDeleted: s.awaitTenantModules,
		SelfCheck:     checkDeletedTenants,
		AfterRestore:  s.cancelAfterRestore,
		Prune:         prune,
	}
}

func (s *service) apiMethods(ext *extension.Context) []extension.Method {
	s.ext = ext
	byID := extension.Options{LongPoll: true, Own: true} // the handler checks the permission on the operation's subject
	return []extension.Method{
		s.deployMethod(), s.deployAllMethod(), s.launchMethod(), s.removeTenantMethod(),
		extension.Handle(api.AssignmentPromotePreview, promotionOptions, previewNodePromotion),
		extension.HandleInTwoSteps(api.AssignmentPromote, promotionOptions, prepareNodePromotion),
		extension.Handle(api.OperationWatch, byID, s.watch),
		extension.Handle(api.OperationConfirm, byID, s.confirm),
		extension.Handle(api.OperationCancel, byID, s.cancel),
		extension.Handle(api.OperationList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.OperationListIn) string { return in.Module }),
		}, list),
		extension.Handle(api.OperationRemove, extension.Options{Resources: extension.On("module", func(in api.RemoveIn) string { return in.Module })}, s.startRemoval),
		extension.Handle(api.ModuleRemove, extension.Options{
			LongPoll: true, Resources: extension.On("module", func(in api.ModuleRemoveIn) string { return in.Module }),
		}, s.describeRemoval),
		extension.Handle(api.OperationDrain, extension.Options{}, s.startDrain), // a drain can affect any module
		extension.Handle(api.OperationRestart, extension.Options{Resources: extension.On("module", func(in api.Target) string { return in.Module })}, s.startRestart),
	}
}
