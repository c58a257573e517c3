package capacity

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Values of Config.Placer.
const (
	// PlacerInline chooses a reservation's nodes immediately, in the transaction that creates the
	// reservation.
	PlacerInline = "inline"
	// PlacerPoolLease queues new reservations instead of choosing their nodes immediately. A scheduler
	// process then works through each node pool's queue, one reservation at a time.
	PlacerPoolLease = "pool-lease"
)

// Config configures the capacity extension.
type Config struct {
	Placer  string             // defaults to [PlacerInline]
	Weights map[string]float64 // weight of each node scoring function, keyed by its ID; see [placement.Options]
	TopN    int
	Seed    func() uint64 // seeds the random choice among the best nodes; nil uses random seeds
}

// Capacity manages reservations, placements and device bookings. It implements [extension.Capacity] and
// [extension.Devices].
type Capacity struct {
	config  Config
	ext     *extension.Context
	plugins []placement.Plugin
	cache   nodeCache
}

// placerKind names the reconciler that places queued reservations in [PlacerPoolLease] mode. Its work queue
// keys are pool names.
const placerKind = "capacity.placer"

// New validates config and returns a Capacity.
func New(config Config) (*Capacity, error) {
	if config.Placer == "" {
		config.Placer = PlacerInline
	}
	if config.Placer != PlacerInline && config.Placer != PlacerPoolLease {
		return nil, &api.Error{
			Code: api.CodeInvalidConfig, Message: fmt.Sprintf("unknown placer %q", config.Placer),
			Remedy: "use " + PlacerInline + " or " + PlacerPoolLease,
		}
	}
	if config.Seed == nil {
		config.Seed = rand.Uint64
	}
	return &Capacity{config: config}, nil
}

// Extension returns the extension to register with the controller.
func (c *Capacity) Extension() extension.Extension {
	all := func(every time.Duration) []extension.Periodic {
		return []extension.Periodic{{Key: "all", Every: every}}
	}
	reconcilers := []extension.Reconciler{
		{Name: extension.PlaceKind, ShardBy: extension.ShardNone, Run: c.reconcileReservations},
		{Name: healKind, ShardBy: extension.ShardNone, Run: c.healLostReplicas},
		{Name: migKind, ShardBy: extension.ShardNone, Run: reconcileLayouts},
		{Name: "capacity.usage", ShardBy: extension.ShardNone, Run: recordAllUsage, Periodic: all(5 * time.Minute)},
		{Name: "capacity.rollup", ShardBy: extension.ShardNone, Run: rollUpUsage, Periodic: all(5 * time.Minute)},
	}
	if c.config.Placer == PlacerPoolLease {
		reconcilers = append(reconcilers, extension.Reconciler{
			Name: placerKind, ShardBy: extension.ShardPool, Role: extension.RoleScheduler, Run: c.placeQueuedReservations,
		})
	}
	return extension.Extension{
		Name:           "capacity",
		Requires:       []string{"inventory", "node-controllers", "tenancy"},
		Migrations:     extension.Migrations(migrations, "capacity"),
		References:     listRegistryReferences,
		API:            c.apiMethods,
		Reconcilers:    reconcilers,
		StatusHandlers: []extension.StatusHandler{storeReportedCapacity},
		CommandKinds:   []command.Kind{command.PartitionGPU},
		AfterRestore:   abandonLayoutChanges,
		Section:        prewarmImagesSection,
		Pools:          listUnarchivedPoolNames,
		Projected:      listPoolsForAuthorization,
		Gives:          extension.Ports{Capacity: c, Placer: c, Devices: c, Reservations: c},
		TenantDeleted:  c.releaseDeletedTenantCapacity,
		SelfCheck:      selfCheck,
		Start: func(ctx context.Context, ext *extension.Context) error { // recheck device bookings and reservations after downtime
			return ext.Transact(ctx, func(tx pgx.Tx) error {
				return errors.Join(
					recomposeNodesWithDeviceClaims(ctx, ext, tx, ""), scheduleReconcile(ctx, ext, tx, time.Time{}), scheduleHeal(ctx, ext, tx))
			})
		},
		Catalog: extension.Catalog{
			Actions:       []string{api.ReservationList.Action, api.ReservationCreate.Action, api.PoolPut.Action, api.QuotaSet.Action, api.MIGSet.Action},
			ResourceTypes: []string{"pool"},
		},
	}
}

func selfCheck(ctx context.Context, ext *extension.Context) ([]api.Finding, error) {
	pending, pendingErr := checkPendingReservations(ctx, ext)
	faults, err := checkGPUFaults(ctx, ext.Store)
	pools, poolsErr := checkPoolModules(ctx, ext.Store)
	return slices.Concat(pending, faults, pools), errors.Join(pendingErr, err, poolsErr)
}

// scheduleReconcile schedules reconcileReservations to run at the given time, or immediately if at is zero.
// Each future time gets its own work queue key. With a shared key, the queue would keep only the earliest
// time and lose the later runs.
func scheduleReconcile(ctx context.Context, ext *extension.Context, tx pgx.Tx, at time.Time) error {
	key := extension.PlaceKey
	if !at.IsZero() {
		key = at.UTC().Format(time.RFC3339Nano)
	}
	return ext.Work.Enqueue(ctx, tx, extension.PlaceKind, key, at)
}

func (c *Capacity) apiMethods(ext *extension.Context) []extension.Method {
	type mc = extension.MethodContext
	c.ext, c.plugins = ext, extension.Schedulers(ext.Registry)
	place := extension.Options{
		Resources: extension.OnAll(func(in api.PlaceIn) []extension.Resource {
			return append(authzResourcesForReservation(in.Pool, in.Module, in.Tenant), inventory.ShareResources(in.Shares)...)
		}, "pool", "module", "tenant"),
		Validate: extension.Valid(validatePlacement),
	}
	ref := extension.Options{Resources: extension.On("pool", func(in api.ReservationRef) string { return in.Pool })}
	return append(migAPIMethods(),
		extension.Handle(api.GPUClearFault, extension.Options{Resources: extension.On("node", func(in api.MIGCardRef) string { return in.Node })}, clearGPUFault),
		extension.Handle(api.PlacementPut, place, c.putPlacement),
		extension.Handle(api.PlacementExplain, place, c.explainPlacement),
		extension.Handle(api.PlacementRebalance, extension.Options{
			Resources: extension.On("pool", func(in api.CapacityIn) string { return in.Pool }),
		}, c.suggestMoves),
		extension.Handle(api.ReservationCreate, extension.Options{
			Resources: extension.OnAll(func(in api.ReservationIn) []extension.Resource {
				return authzResourcesForReservation(in.Wanted.Pool, in.Module, in.Wanted.Tenant)
			}, "pool", "module", "tenant"),
			Validate: extension.Valid(validateReservationRequest),
		}, func(ctx context.Context, m *mc, in api.ReservationIn) (api.Reservation, error) {
			if in.Module != "" {
				if err := checkModuleExists(ctx, m.Tx, in.Module); err != nil {
					return api.Reservation{}, err
				}
			}
			if err := checkNodesExist(ctx, m.Tx, in.Wanted.Exclude...); err != nil {
				return api.Reservation{}, err
			}
			admission := m.Admission(in.Wanted.Tenant, api.ReservationCreate.Action, extension.Resource{Type: "pool", ID: poolNameOrDefault(in.Wanted)})
			return c.admitAndCreateReservation(ctx, m.Context, m.Tx, in, &admission, m.Caller.Name)
		}),
		extension.Handle(api.ReservationList, extension.Options{
			Filtered:  true,
			Resources: extension.On("pool", func(in api.ReservationListIn) string { return in.Pool }), Validate: extension.Valid(validateListFilter),
		}, listReservations),
		extension.Handle(api.ReservationShow, ref, func(ctx context.Context, m *mc, in api.ReservationRef) (api.Reservation, error) {
			r, err := readReservation(ctx, m.Tx, in, "")
			return r.Reservation, err
		}),
		extension.Handle(api.ReservationRelease, ref, func(ctx context.Context, m *mc, in api.ReservationRef) (api.Reservation, error) {
			r, err := lockReservation(ctx, m.Tx, in)
			if err == nil && r.State != api.ReservationEnded {
				err = c.endReservation(ctx, m.Context, m.Tx, &r, "released by "+m.Caller.Name)
			}
			return r.Reservation, err
		}),
		extension.Handle(api.PoolList, extension.Options{}, func(ctx context.Context, m *mc, _ api.None) (api.PoolListOut, error) {
			pools, err := Pools(ctx, m.Tx)
			return api.PoolListOut{Pools: pools}, err
		}),
		extension.Handle(api.PoolPut, extension.Options{Validate: extension.Valid(checkPool)}, putPoolOfKnownModules), // needs mesh-wide permission: a pool can select any node
		extension.Handle(api.PoolArchive, extension.Options{Resources: extension.On("pool", func(in api.PoolRef) string { return in.Name })}, ArchivePool),
		extension.Handle(api.CapacityShow, extension.Options{Resources: extension.On("pool", func(in api.CapacityIn) string { return in.Pool })}, c.showCapacity),
		extension.Handle(api.CapacityUsage, extension.Options{Resources: extension.On("tenant", func(in api.UsageIn) string { return in.Tenant })}, queryTenantCapacityUsage),
		extension.Handle(api.CapacityExport, extension.Options{
			Resources: extension.On("tenant", func(in api.UsageExportIn) string { return in.Tenant }), Validate: extension.Valid(validateUsageExport),
		}, exportUsage),
		extension.Handle(api.QuotaList, extension.Options{}, func(ctx context.Context, m *mc, _ api.None) (api.QuotaListOut, error) {
			quotas, err := Quotas(ctx, m.Tx)
			return api.QuotaListOut{Quotas: quotas}, err
		}),
		extension.Handle(api.QuotaSet, extension.Options{
			Resources: extension.On("tenant", func(in api.Quota) string { return in.Tenant }), Validate: extension.Valid(validateQuotaLimits),
		}, SetQuota),
	)
}

// authzResourcesForReservation returns the pool, module and tenant on which a caller needs permission to make a
// reservation.
func authzResourcesForReservation(pool, module, tenant string) []extension.Resource {
	resources := []extension.Resource{{Type: "pool", ID: cmp.Or(pool, defaultPool)}}
	if module != "" {
		resources = append(resources, extension.Resource{Type: "module", ID: module})
	}
	if tenant != "" {
		resources = append(resources, extension.Resource{Type: "tenant", ID: tenant})
	}
	return resources
}

// Reserve lets other extensions create a capacity reservation. It validates the request first. If no node
// fits, the reservation stays pending.
func (c *Capacity) Reserve(ctx context.Context, tx pgx.Tx, in api.ReservationIn, admission *placement.Admission) (api.Reservation, error) {
	if err := validateReservationRequest(in); err != nil {
		return api.Reservation{}, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	by := "an extension"
	if admission != nil {
		by = admission.Identity
	}
	return c.admitAndCreateReservation(ctx, c.ext, tx, in, admission, by)
}
