package dispatch

import (
	"context"
	"crypto/ed25519"
	"embed"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// The work kinds of this extension. The key of the first is a node.
const (
	workDeliver = "command.deliver"
	workSweep   = "command.sweep"
)

// Config of the extension.
type Config struct {
	Bus   *bus.Conn
	Key   ed25519.PrivateKey // the declaration key
	Epoch int64
}

// Dispatch is the queue of commands to hosts. It is an [extension.Commands].
type Dispatch struct {
	config Config
	host   *extension.Context
}

// New makes the extension's state.
func New(config Config) *Dispatch { return &Dispatch{config: config} }

// Extension is what the controller registers.
func (d *Dispatch) Extension() extension.Extension {
	return extension.Extension{
		Name:         "commands", // as its table and its methods
		Requires:     []string{"inventory", "delivery", "quorum"},
		Migrations:   store.Embedded(migrationFiles, "commands"),
		CommandKinds: []command.Kind{command.Logs, command.Restart, command.Exec, command.Prune, command.Collect, command.RemoveVolume},
		Gives:        extension.Ports{Commands: d},
		API: func(host *extension.Context) []extension.Method {
			d.host = host
			return d.methods()
		},
		Reconcilers: []extension.Reconciler{
			{Name: workDeliver, ShardBy: extension.ShardNode, Run: d.deliver},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: d.sweep, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Second}}},
		},
		Catalog: extension.Catalog{Actions: []string{
			api.ResourceLogs.Action, api.ResourceRestart.Action, api.ResourceExec.Action, api.ResourceRunning.Action, api.NodePrune.Action, api.NodeCollect.Action, api.NodeUpgrade.Action,
			api.CommandWatch.Action, api.CommandCancel.Action, api.VolumeList.Action, api.VolumeRemove.Action,
		}},
	}
}

func (d *Dispatch) methods() []extension.Method {
	type mc = extension.MethodContext
	node := extension.Options{Resources: extension.On("node", func(in api.NodeCommandIn) string { return in.Node })}
	return []extension.Method{
		extension.Handle(api.ResourceLogs, extension.Options{Resources: extension.On("module", func(in api.ResourceLogsIn) string { return in.Module })}, logs),
		extension.Handle(api.ResourceRestart, extension.Options{Resources: extension.On("module", func(in api.Target) string { return in.Module })}, restart),
		extension.Handle(api.ResourceExec, extension.Options{Resources: extension.On("module", func(in api.ResourceExecIn) string { return in.Module })}, exec),
		extension.Handle(api.ResourceRunning, extension.Options{Resources: extension.On("module", func(in api.Target) string { return in.Module })}, func(ctx context.Context, m *mc, in api.Target) (api.ResourceRunningOut, error) {
			nodes, err := running(ctx, m.Tx, in)
			return api.ResourceRunningOut{Nodes: nodes}, err
		}),
		extension.Handle(api.VolumeList, extension.Options{}, listVolumes),
		extension.Handle(api.VolumeRemove, extension.Options{Resources: extension.OnAll(volumeScope, "module", "node")}, removeVolume),
		extension.Handle(api.NodePrune, node, ofNode(command.Prune)),
		extension.Handle(api.NodePruneMany, extension.Options{}, d.pruneMany),
		extension.Handle(api.NodeUpgrade, node, ofNode(command.Upgrade)),
		extension.Handle(api.NodeCollect, node, ofNode(command.Collect)),
		extension.Handle(api.CommandWatch, extension.Options{LongPoll: true, Own: true}, watch),
		extension.Handle(api.CommandCancel, extension.Options{Own: true}, func(ctx context.Context, m *mc, in api.CommandRef) (api.None, error) {
			return api.None{}, cancel(ctx, m.Tx, in.IDs, m.Caller.Name)
		}),
	}
}
