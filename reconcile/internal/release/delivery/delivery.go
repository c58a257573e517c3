package delivery

import (
	"context"
	"crypto/ed25519"
	"embed"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/broadcast"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config holds the dependencies of the delivery extension.
type Config struct {
	Bus   *bus.Conn
	Admin bus.Admin
	Key   ed25519.PrivateKey // signs declarations
	Epoch int64
	Log   *slog.Logger
}

// Delivery sends declarations to nodes, and follows their reports.
type Delivery struct {
	config  Config
	running sync.WaitGroup
	stop    context.CancelFunc
	changed broadcast.Signal // this controller has stored a report, or the progress of a push
}

// New returns a Delivery. It does no I/O until the extension starts.
func New(config Config) *Delivery {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Delivery{config: config}
}

// Migrations returns the extension's database migrations. The installer also applies them before any
// controller runs.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "delivery") }

// Extension returns the extension to register with the controller.
func (d *Delivery) Extension() extension.Extension {
	return extension.Extension{
		Name:         "delivery",
		Requires:     []string{"inventory", "secrets", "builds"},
		Migrations:   Migrations(),
		Gives:        extension.Ports{Declarations: d},
		References:   listRegistryReferences,
		AfterRestore: markNodesBehind,
		Prune:        pruneDeclarations,
		API:          func(*extension.Context) []extension.Method { return d.apiMethods() },
		Reconcilers: []extension.Reconciler{
			{Name: workDeliver, ShardBy: extension.ShardNode, Run: d.publishDeclaration},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: d.resendUnacknowledged, Periodic: []extension.Periodic{{Key: "sweep", Every: 15 * time.Second}}},
		},
		StatusHandlers: []extension.StatusHandler{d.acknowledgeReportedDeclarations},
		Catalog: extension.Catalog{
			Actions: []string{api.DeliveryPlan.Action, api.DeliveryPush.Action, api.NodeList.Action, api.NodeSuspend.Action},
		},
		SelfCheck: d.selfCheck,
		Start:     d.start,
		Stop:      d.stopCreatingNodeQueues,
	}
}

func (d *Delivery) apiMethods() []extension.Method {
	type mc = extension.MethodContext
	watched := extension.Options{
		LongPoll: true, Resources: extension.OnEach("node", func(in api.DeliveryWatchIn) []string { return slices.Sorted(maps.Keys(in.Generations)) }),
	}
	return []extension.Method{
		extension.Handle(api.DeliveryWatch, watched, func(ctx context.Context, c *mc, in api.DeliveryWatchIn) (api.DeliveryWatchOut, error) {
			return d.watchPushes(ctx, c.Context, in)
		}),
		extension.Handle(api.NodeSuspend, extension.Options{
			Resources: extension.On("node", func(in api.NodeSuspendIn) string { return in.Node }),
		}, func(ctx context.Context, c *mc, in api.NodeSuspendIn) (api.None, error) {
			return api.None{}, setNodeSuspended(ctx, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.NodeHistory, extension.Options{
			Resources: extension.On("node", func(in api.NodeHistoryIn) string { return in.Node }),
		}, func(ctx context.Context, c *mc, in api.NodeHistoryIn) (api.NodeHistoryOut, error) {
			return d.listPushHistory(ctx, c.Tx, in)
		}),
		extension.Handle(api.NodeList, extension.Options{Filtered: true}, func(ctx context.Context, c *mc, _ api.None) (api.NodeListOut, error) {
			observed, err := Observe(ctx, c.Tx, NodeFilter{Scope: c.Scope}, c.Clock.Now())
			if err != nil {
				return api.NodeListOut{}, err
			}
			nodes, err := withHostReleases(ctx, c.Tx, observed)
			return api.NodeListOut{Nodes: nodes}, err
		}),
		extension.Handle(api.NodeShow, extension.Options{LongPoll: true, Filtered: true}, d.readNodeDetails),
	}
}

func (d *Delivery) start(ctx context.Context, c *extension.Context) error {
	if err := catchUp(ctx, c); err != nil {
		return err
	}
	d.startCreatingNodeQueues(c)
	return nil
}

// startCreatingNodeQueues creates every node's broker queues in the background, so that a host finds its
// queue before the first push.
func (d *Delivery) startCreatingNodeQueues(c *extension.Context) {
	ctx, cancel := context.WithCancel(context.Background())
	d.stop = cancel
	d.running.Go(func() {
		if !bus.DeclareShared(ctx, d.config.Bus) {
			return
		}
		names, err := inventory.NodeNames(ctx, c.Store)
		if err != nil && ctx.Err() == nil { // a push or a command also creates a node's missing queues
			d.config.Log.Error("failed to list nodes to declare their queues", "error", err)
		}
		for _, name := range names {
			if !bus.DeclareWithRetry(ctx, d.config.Bus, bus.NodeTopology(name)) {
				return
			}
		}
	})
}

func (d *Delivery) stopCreatingNodeQueues(context.Context) error {
	if d.stop != nil {
		d.stop()
		d.running.Wait()
	}
	return nil
}
