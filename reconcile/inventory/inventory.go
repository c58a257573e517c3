package inventory

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config of the extension.
type Config struct {
	Bus     *bus.Conn
	Admin   bus.Admin
	Account *bus.Account // the controller's own, to be made again; nil where somebody else keeps it
	Joining Joining
	Log     *slog.Logger
	// Topics take what hosts say beside their reports, by what follows report.<node>. in its key.
	Topics map[string]Topic
}

// Topic takes a message of a node's host; an error has it delivered again.
type Topic func(ctx context.Context, c *extension.Context, node string, d bus.Delivery) error

// Inventory knows what there is.
type Inventory struct {
	config  Config
	host    *extension.Context
	running sync.WaitGroup
	stop    context.CancelFunc
	stray   map[string]time.Time // accounts that are nobody's, since when; of the one run of workAccounts
}

// New makes the extension's state; it talks to nobody before Start.
func New(config Config) *Inventory {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Inventory{config: config}
}

// Migrations of the extension, also for whoever adopts a mesh before a controller runs.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "inventory") }

// Extension is what the controller registers.
func (i *Inventory) Extension() extension.Extension {
	return extension.Extension{
		Name:       "inventory",
		Migrations: Migrations(),
		API: func(c *extension.Context) []extension.Method {
			i.host = c
			return i.methods()
		},
		Nodes:     listNodes,
		Projected: projected,
		Gives:     extension.Ports{Inventory: i, PKI: i},
		Catalog: extension.Catalog{
			Actions: []string{
				api.NodeAdd.Action, api.NodeForget.Action, api.NodeLabel.Action, api.NodeInvite.Action, api.NodeJoin.Action, api.NodeCordon.Action,
				api.AssignmentAdd.Action, api.AssignmentList.Action,
			},
			ResourceTypes: []string{"node"},
		},
		Reconcilers: []extension.Reconciler{
			{Name: workAccounts, ShardBy: extension.ShardNone, Run: i.keepAccounts, Periodic: []extension.Periodic{{Key: "all", Every: accountsEvery}}},
			{Name: "inventory.hygiene", ShardBy: extension.ShardNone, Run: hygiene, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Minute}}},
		},
		SelfCheck: i.selfCheck,
		Start:     i.start,
		Stop:      i.end,
	}
}

func listNodes(ctx context.Context, c *extension.Context) ([]extension.Node, error) {
	rows, err := Nodes(ctx, c.Store)
	var out []extension.Node
	for _, row := range rows {
		out = append(out, extension.Node{Name: row.Name, Labels: row.Labels})
	}
	return out, err
}

func (i *Inventory) methods() []extension.Method {
	type mc = extension.MethodContext
	all := extension.Options{} // these take off, or bring back, whatever module is there
	ref := extension.Options{Resources: extension.On("node", func(in api.NodeRef) string { return in.Node })}
	return []extension.Method{
		extension.Handle(api.NodeAdd, extension.Options{Resources: extension.On("node", func(in api.NodeAddIn) string { return in.Name })}, func(ctx context.Context, c *mc, in api.NodeAddIn) (api.Node, error) {
			return i.addNode(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.NodeForget, ref, func(ctx context.Context, c *mc, in api.NodeRef) (api.None, error) {
			if err := checkForget(ctx, c.Tx, in.Node); err != nil {
				return api.None{}, err
			}
			return api.None{}, i.forgetNode(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeAbandon, ref, func(ctx context.Context, c *mc, in api.NodeRef) (api.None, error) {
			return api.None{}, i.forgetNode(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeInvite, extension.Options{Secret: true, Resources: extension.On("node", func(in api.NodeInviteIn) string { return in.Node })}, func(ctx context.Context, c *mc, in api.NodeInviteIn) (api.NodeInviteOut, error) {
			return i.invite(ctx, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.NodeJoin, extension.Options{Open: true}, func(ctx context.Context, c *mc, in api.NodeJoinIn) (api.NodeJoinOut, error) {
			return i.join(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.NodeLabel, extension.Options{Resources: extension.On("node", func(in api.NodeLabelIn) string { return in.Node })}, func(ctx context.Context, c *mc, in api.NodeLabelIn) (api.Node, error) {
			return Label(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.NodeCordon, extension.Options{Resources: extension.On("node", func(in api.NodeCordonIn) string { return in.Node })}, func(ctx context.Context, c *mc, in api.NodeCordonIn) (api.None, error) {
			return api.None{}, errors.Join(cordon(ctx, c.Tx, c.Caller.Name, in), placeAgain(ctx, c.Context, c.Tx))
		}),
		extension.Handle(api.NodeUncordon, all, func(ctx context.Context, c *mc, in api.NodeRef) (api.NodeUncordonOut, error) {
			return uncordon(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeDrainPlan, ref, func(ctx context.Context, c *mc, in api.NodeRef) (api.DrainPlan, error) {
			return drainPlan(ctx, c.Context, c.Tx, in.Node, false)
		}),
		extension.Handle(api.NodeDrainPreview, extension.Options{Resources: extension.On("node", func(in api.NodeDrainIn) string { return in.Node })}, func(ctx context.Context, c *mc, in api.NodeDrainIn) (api.DrainPlan, error) {
			return drainPlan(ctx, c.Context, c.Tx, in.Node, in.RelocateStateful)
		}),
		extension.Handle(api.NodeDrain, all, func(ctx context.Context, c *mc, in api.NodeDrainIn) (api.DrainPlan, error) {
			return drain(ctx, c.Context, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.AssignmentAdd, extension.Options{Resources: extension.OnAll(func(in api.AssignIn) []extension.Resource { return placed(in.Module, in.Node) }, "module", "node")}, func(ctx context.Context, c *mc, in api.AssignIn) (api.AssignOut, error) {
			if c.Capacity != nil {
				admission := c.Admission("", api.AssignmentAdd.Action, extension.Resource{Type: "module", ID: in.Module})
				if err := c.Capacity.Admit(ctx, c.Tx, in.Module, in.Node, &admission); err != nil {
					return api.AssignOut{}, err
				}
			}
			return assign(ctx, c.Context, c.Tx, in, OriginHand)
		}),
		extension.Handle(api.AssignmentRemove, extension.Options{Resources: extension.OnAll(func(in api.UnassignIn) []extension.Resource { return placed(in.Module, in.Node) }, "module", "node")}, func(ctx context.Context, c *mc, in api.UnassignIn) (api.UnassignOut, error) {
			return unassign(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.AssignmentList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.AssignmentListOut, error) {
			all, err := Assignments(ctx, c.Tx)
			if all == nil {
				all = []api.Assignment{}
			}
			return api.AssignmentListOut{Assignments: all}, err
		}),
	}
}

// placed is what a module's being on a node is about.
func placed(module, node string) []extension.Resource {
	return []extension.Resource{{Type: "module", ID: module}, {Type: "node", ID: node}}
}

// start listens to reports. It waits for no broker.
func (i *Inventory) start(_ context.Context, c *extension.Context) error {
	i.host = c
	ctx, cancel := context.WithCancel(context.Background())
	i.stop = cancel
	i.running.Go(func() {
		err := bus.Declare(ctx, i.config.Bus, bus.MeshTopology())
		if err == nil {
			err = i.config.Bus.Consume(ctx, bus.Reports, 16, i.onReport)
		}
		if err != nil && ctx.Err() == nil {
			i.config.Log.Error("reports not read", "error", err)
		}
	})
	return nil
}

func (i *Inventory) end(context.Context) error {
	if i.stop != nil {
		i.stop()
		i.running.Wait()
	}
	return nil
}

// Refuse records a message that is not what it claims to be.
func Refuse(ctx context.Context, pool *store.Pool, d bus.Delivery, reason string) error {
	_, err := pool.Exec(ctx, `INSERT INTO mesh.refused_messages (queue, user_id, key, reason) VALUES ($1, $2, $3, left($4, 2000))`,
		d.Queue, d.UserID, d.Key, store.Text(reason))
	if err != nil {
		return bus.Requeue(fmt.Errorf("record refused message: %w", err))
	}
	return nil
}

// onReport stores a report and hands it to whoever wants it, in one transaction.
func (i *Inventory) onReport(ctx context.Context, d bus.Delivery) error {
	node, topic, err := d.Reporter()
	if err != nil {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	if topic != "" {
		if take := i.config.Topics[topic]; take != nil {
			return later(ctx, take(ctx, i.host, node, d))
		}
		return nil // of a newer host
	}
	report, err := schema.ParseReport("report", d.Body)
	if err != nil {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	if report.Node != node {
		return Refuse(ctx, i.host.Store, d, fmt.Sprintf("the report of %s speaks of %s", node, report.Node))
	}
	err = i.host.Transact(ctx, func(tx pgx.Tx) error { return Report(ctx, i.host, tx, *report) })
	if errors.Is(err, errUnknownNode) {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	return later(ctx, err)
}

// later has a message delivered again that could not be recorded.
func later(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if store.Unreachable(err) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return bus.Requeue(err)
}
