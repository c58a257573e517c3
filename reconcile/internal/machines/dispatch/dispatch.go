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

// Kinds of work queue item that this extension processes. A workDeliver item's key is a node name.
const (
	workDeliver = "command.deliver"
	workSweep   = "command.sweep"
)

// Config holds the dependencies of the dispatch extension.
type Config struct {
	Bus   *bus.Conn
	Key   ed25519.PrivateKey // signs commands; the same key signs declarations
	Epoch int64
	// Releases returns a module's releases by node, to attribute log lines to them. It may be nil.
	Releases func(ctx context.Context, q extension.Queryer, module string) (map[string][]command.LogRelease, error)
	// Consoles returns the containers of the sandboxes that a request selects, and whether their runs have ended. It may be nil.
	Consoles func(ctx context.Context, q extension.Queryer, in api.ResourceLogsIn) (byNode map[string][]string, ended bool, _ error)
}

// Dispatch is the queue of commands to hosts. It is an [extension.Commands].
type Dispatch struct {
	config Config
	host   *extension.Context
}

// New returns a Dispatch with the given configuration.
func New(config Config) *Dispatch { return &Dispatch{config: config} }

// Extension returns the extension to register with the controller.
func (d *Dispatch) Extension() extension.Extension {
	return extension.Extension{
		Name:         "commands", // matches the table and API group names
		Requires:     []string{"inventory", "delivery", "quorum"},
		Migrations:   store.Embedded(migrationFiles, "commands"),
		CommandKinds: []command.Kind{command.Logs, command.Restart, command.Exec, command.Prune, command.Collect, command.RemoveVolume, command.NameVolume, command.ScanWritten},
		Gives:        extension.Ports{Commands: d},
		API: func(host *extension.Context) []extension.Method {
			d.host = host
			return d.apiMethods()
		},
		Reconcilers: []extension.Reconciler{
			{Name: workDeliver, ShardBy: extension.ShardNode, Run: d.deliverCommands},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: d.sweepCommands, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Second}}},
		},
		Catalog: extension.Catalog{Actions: []string{
			api.ResourceLogs.Action, api.ResourceRestart.Action, api.ResourceExec.Action, api.ResourceRunning.Action,
			api.NodePrune.Action, api.NodeCollect.Action, api.NodeUpgrade.Action,
			api.CommandWatch.Action, api.CommandCancel.Action, api.VolumeList.Action, api.VolumeCreate.Action, api.VolumeRemove.Action,
		}},
	}
}

func (d *Dispatch) apiMethods() []extension.Method {
	type mc = extension.MethodContext
	node := extension.Options{Resources: extension.On("node", func(in api.NodeCommandIn) string { return in.Node })}
	return []extension.Method{
		extension.Handle(api.ResourceLogs, extension.Options{Resources: extension.On("module", func(in api.ResourceLogsIn) string { return in.Module })}, d.requestLogsFromHosts),
		extension.Handle(api.ResourceRestart, extension.Options{Resources: extension.On("module", func(in api.Target) string { return in.Module })}, enqueueRestartCommands),
		extension.Handle(api.ResourceExec, extension.Options{Resources: extension.On("module", func(in api.ResourceExecIn) string { return in.Module })}, enqueueContainerExec),
		extension.Handle(api.ResourceRunning, extension.Options{Resources: extension.On("module", func(in api.Target) string { return in.Module })},
			func(ctx context.Context, m *mc, in api.Target) (api.ResourceRunningOut, error) {
				nodes, err := findTargetResources(ctx, m.Tx, in)
				return api.ResourceRunningOut{Nodes: nodes}, err
			}),
		extension.Handle(api.VolumeList, extension.Options{Resources: extension.On("module", func(in api.VolumeListIn) string { return in.Module })}, listVolumes),
		extension.Handle(api.VolumeRemove, extension.Options{Resources: extension.OnAll(iamResourcesForVolumeRemoval, "module", "node")}, removeVolume),
		extension.Handle(api.VolumeCreate, extension.Options{Resources: extension.On("module", func(in api.VolumeCreateIn) string { return in.Module })}, createVolume),
		extension.Handle(api.VolumeRename, extension.Options{Resources: extension.On("module", func(in api.VolumeRenameIn) string { return in.Module })}, renameVolume),
		pathRuleMethod(api.VolumeAdd, true),
		pathRuleMethod(api.VolumeDiscard, false),
		extension.Handle(api.NodePrune, node, nodeCommandHandler(command.Prune)),
		extension.Handle(api.NodePruneMany, extension.Options{}, d.createPruneBatch),
		extension.Handle(api.NodeUpgrade, node, nodeCommandHandler(command.Upgrade)),
		extension.Handle(api.NodeCollect, node, nodeCommandHandler(command.Collect)),
		extension.Handle(api.CommandWatch, extension.Options{LongPoll: true, Own: true}, watchCommands),
		extension.Handle(api.CommandCancel, extension.Options{Own: true}, func(ctx context.Context, m *mc, in api.CommandRef) (api.None, error) {
			return api.None{}, cancelCommands(ctx, m.Tx, in.IDs, m.Caller.Name)
		}),
	}
}
