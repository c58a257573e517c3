package inventory

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config configures the inventory extension.
type Config struct {
	Bus     *bus.Conn
	Admin   bus.Admin
	Account *bus.Account // the controller's broker account, recreated if lost; nil if managed externally
	Joining Joining
	Log     *slog.Logger
	// Topics maps a topic name to the handler for a host's messages on that topic. Hosts send such messages
	// with the routing key "report.<node>.<topic>".
	Topics map[string]Topic
}

// Topic handles a message from a node's host. Returning an error requeues the message.
type Topic func(ctx context.Context, c *extension.Context, node string, d bus.Delivery) error

// Inventory manages nodes, their reports and their assignments.
type Inventory struct {
	config        Config
	host          *extension.Context
	running       sync.WaitGroup
	stop          context.CancelFunc
	orphanedSince map[string]time.Time // when each broker account was first seen without a database row; needs no mutex, as only syncAccounts uses it
}

// New creates the extension. It does no I/O until it is started.
func New(config Config) *Inventory {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Inventory{config: config}
}

// Migrations returns the extension's migrations. The installer applies them before the first controller
// starts.
func Migrations() []store.Migration {
	all := slices.Concat(store.Embedded(migrationFiles, "inventory"), moduledata.Migrations(), routeconditions.Migrations())
	slices.SortFunc(all, func(a, b store.Migration) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Extension returns the extension for the controller to register.
func (i *Inventory) Extension() extension.Extension {
	return extension.Extension{
		Name:         "inventory",
		Migrations:   Migrations(),
		References:   listRegistryReferences,
		AfterRestore: resetAfterRestore,
		Prune:        pruneRefusedMessages,
		API: func(c *extension.Context) []extension.Method {
			i.host = c
			return slices.Concat(i.apiMethods(), domainMethods(), grantMethods())
		},
		Nodes:     listNodes,
		Projected: listNodeLabels,
		Gives:     extension.Ports{Inventory: i, PKI: i, Environments: i},
		Catalog: extension.Catalog{
			Actions: []string{
				api.NodeAdd.Action, api.NodeForget.Action, api.NodeLabel.Action, api.NodeInvite.Action, api.NodeJoin.Action, api.NodeCordon.Action,
				api.AssignmentAdd.Action, api.AssignmentList.Action, api.DomainAdd.Action, api.DomainList.Action,
				api.ModuleGrantChange.Action, api.ModuleGrantList.Action,
			},
			ResourceTypes: []string{"node", "environment"},
		},
		Reconcilers: []extension.Reconciler{
			{Name: workAccounts, ShardBy: extension.ShardNone, Run: i.syncAccounts, Periodic: []extension.Periodic{{Key: "all", Every: accountSyncInterval}}},
			{Name: "inventory.hygiene", ShardBy: extension.ShardNone, Run: pruneInvitations, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Minute}}},
		},
		SelfCheck: i.selfCheck,
		Start:     i.startReportConsumer,
		Stop:      i.stopReportConsumer,
	}
}

func (i *Inventory) selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	firewalls, firewallErr := i.checkFirewalls(ctx, c)
	accounts, err := i.checkAccounts(ctx, c)
	return append(accounts, firewalls...), errors.Join(err, firewallErr)
}

func listNodes(ctx context.Context, c *extension.Context) ([]extension.Node, error) {
	rows, err := Nodes(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	var out []extension.Node
	for _, row := range rows {
		out = append(out, extension.Node{Name: row.Name, Labels: row.Labels})
	}
	return out, nil
}

func (i *Inventory) apiMethods() []extension.Method {
	type mc = extension.MethodContext
	meshWide := extension.Options{} // drain and uncordon can affect any module, so they need mesh-wide permission
	nodeScoped := extension.Options{Resources: extension.On("node", func(in api.NodeRef) string { return in.Node })}
	return []extension.Method{
		extension.Handle(api.NodeAdd, extension.Options{Resources: extension.On("node", func(in api.NodeAddIn) string { return in.Name })},
			func(ctx context.Context, c *mc, in api.NodeAddIn) (api.Node, error) {
				if err := checkAdmitsNodes(ctx, c.Tx); err != nil {
					return api.Node{}, err
				}
				return i.addNode(ctx, c.Context, c.Tx, in)
			}),
		extension.Handle(api.NodeForget, nodeScoped, func(ctx context.Context, c *mc, in api.NodeRef) (api.None, error) {
			return api.None{}, i.forgetNode(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeAbandon, nodeScoped, func(ctx context.Context, c *mc, in api.NodeRef) (api.None, error) {
			if err := abandonDatabases(ctx, c.Tx, in.Node); err != nil {
				return api.None{}, err
			}
			return api.None{}, i.deleteNodeAndBrokerAccounts(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeInvite, extension.Options{
			Secret: true, Resources: extension.On("node", func(in api.NodeInviteIn) string { return in.Node }),
		}, func(ctx context.Context, c *mc, in api.NodeInviteIn) (api.NodeInviteOut, error) {
			if err := checkAdmitsNodes(ctx, c.Tx); err != nil {
				return api.NodeInviteOut{}, err
			}
			return i.inviteNode(ctx, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.NodeJoin, extension.Options{Open: true}, func(ctx context.Context, c *mc, in api.NodeJoinIn) (api.NodeJoinOut, error) {
			if err := checkAdmitsNodes(ctx, c.Tx); err != nil {
				return api.NodeJoinOut{}, err
			}
			return i.joinNode(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.NodeLabel, extension.Options{Resources: extension.On("node", func(in api.NodeLabelIn) string { return in.Node })},
			func(ctx context.Context, c *mc, in api.NodeLabelIn) (api.Node, error) {
				return Label(ctx, c.Context, c.Tx, in)
			}),
		extension.Handle(api.NodeCordon, extension.Options{Resources: extension.On("node", func(in api.NodeCordonIn) string { return in.Node })},
			func(ctx context.Context, c *mc, in api.NodeCordonIn) (api.None, error) {
				return api.None{}, errors.Join(Cordon(ctx, c.Tx, c.Caller.Name, in), enqueuePlacement(ctx, c.Context, c.Tx))
			}),
		extension.Handle(api.NodeUncordon, meshWide, func(ctx context.Context, c *mc, in api.NodeRef) (api.NodeUncordonOut, error) {
			return uncordonNode(ctx, c.Context, c.Tx, in.Node)
		}),
		extension.Handle(api.NodeDrainPreview, extension.Options{Resources: extension.On("node", func(in api.NodeDrainIn) string { return in.Node })},
			func(ctx context.Context, c *mc, in api.NodeDrainIn) (api.DrainPlan, error) {
				return planDrain(ctx, c.Context, c.Tx, in.Node, in.RelocateStateful)
			}),
		extension.Handle(api.NodeDrain, meshWide, func(ctx context.Context, c *mc, in api.NodeDrainIn) (api.DrainPlan, error) {
			return drainNode(ctx, c.Context, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.AssignmentAdd, extension.Options{
			Resources: extension.OnAll(func(in api.AssignIn) []extension.Resource {
				return append(iamResourcesForAssignment(in.Module, in.Node), ShareResources(in.Shares)...)
			}, "module", "node"),
		}, func(ctx context.Context, c *mc, in api.AssignIn) (api.AssignOut, error) {
			if c.Capacity != nil {
				admission := c.Admission("", api.AssignmentAdd.Action, extension.Resource{Type: "module", ID: in.Module})
				if err := c.Capacity.Admit(ctx, c.Tx, in.Module, in.Node, &admission); err != nil {
					return api.AssignOut{}, err
				}
			}
			if err := checkAssignedReplica(ctx, c.Tx, in); err != nil {
				return api.AssignOut{}, err
			}
			if err := SetShares(ctx, c.Context, c.Tx, in.Module, in.Shares); err != nil {
				return api.AssignOut{}, err
			}
			return assignModule(ctx, c.Context, c.Tx, in, OriginHand)
		}),
		extension.Handle(api.AssignmentRemove, extension.Options{
			Resources: extension.OnAll(func(in api.UnassignIn) []extension.Resource { return iamResourcesForAssignment(in.Module, in.Node) }, "module", "node"),
		}, func(ctx context.Context, c *mc, in api.UnassignIn) (api.UnassignOut, error) {
			return unassignModule(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.AssignmentList, extension.Options{Filtered: true}, listAssignments),
	}
}

// iamResourcesForAssignment returns the IAM resources on which changing an assignment requires permission.
func iamResourcesForAssignment(module, node string) []extension.Resource {
	return []extension.Resource{{Type: "module", ID: module}, {Type: "node", ID: node}}
}

// Limits on the reports that a controller stores at a time, and that it has received but not stored.
const (
	maxReportWorkers = 8
	reportPrefetch   = 64
)

// startReportConsumer consumes node reports in the background, without waiting for the broker.
func (i *Inventory) startReportConsumer(_ context.Context, c *extension.Context) error {
	i.host = c
	ctx, cancel := context.WithCancel(context.Background())
	i.stop = cancel
	i.running.Go(func() {
		if !bus.DeclareShared(ctx, i.config.Bus) {
			return
		}
		// Concurrent reports share their wait for the disk. A push can block them, so they use only half of the connections.
		workers := min(int(c.Store.Stat().MaxConns())/2, maxReportWorkers)
		if err := i.config.Bus.ConsumeConcurrently(ctx, bus.Reports, reportPrefetch, workers, i.handleHostMessage); err != nil && ctx.Err() == nil {
			i.config.Log.Error("failed to consume node reports", "error", err)
		}
	})
	return nil
}

func (i *Inventory) stopReportConsumer(context.Context) error {
	if i.stop != nil {
		i.stop()
		i.running.Wait()
	}
	return nil
}

// Refuse records that a broker message was rejected, with the reason.
func Refuse(ctx context.Context, pool *store.Pool, d bus.Delivery, reason string) error {
	_, err := pool.Exec(ctx, `
INSERT INTO mesh.refused_messages (queue, user_id, key, reason, correlation_id) VALUES ($1, $2, $3, left($4, 2000), $5)`,
		d.Queue, d.UserID, d.Key, store.SanitizeText(reason), store.SanitizeText(d.CorrelationID))
	if err != nil {
		return bus.Requeue(fmt.Errorf("record rejected broker message: %w", err))
	}
	return nil
}

// handleHostMessage processes a broker message from a host. If the message is a status report, one
// transaction stores it and runs the extensions' report handlers. Any other message goes to its handler in
// Config.Topics.
func (i *Inventory) handleHostMessage(ctx context.Context, d bus.Delivery) error {
	node, topic, err := d.Reporter()
	if err != nil {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	if topic != "" {
		if handle := i.config.Topics[topic]; handle != nil {
			return requeueOnError(ctx, handle(ctx, i.host, node, d))
		}
		return nil // ignore unknown topics, which a newer host may send
	}
	report, err := schema.ParseReport("report", d.Body)
	if err != nil {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	if report.Node != node {
		return Refuse(ctx, i.host.Store, d, fmt.Sprintf("node %s sent a report for node %s", node, report.Node))
	}
	err = i.host.Transact(ctx, func(tx pgx.Tx) error { return Report(ctx, i.host, tx, *report) })
	if errors.Is(err, errUnknownNode) {
		return Refuse(ctx, i.host.Store, d, err.Error())
	}
	return requeueOnError(ctx, err)
}

// requeueOnError wraps a non-nil error so that the message is redelivered. It pauses first if the database is
// unreachable.
func requeueOnError(ctx context.Context, err error) error {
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
