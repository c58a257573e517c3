package host

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/reconcile/host/streams"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
)

// commandRouter passes each kind of command to the part that handles it.
type commandRouter struct {
	*environment
	backups      *appdata.Runner
	bundler      *supportBundler
	data         *dataMachine
	dataCommands *dataCommands
	devices      *deviceInventory
	gate         *dataGate
	guarded      *guardedMachine
	guests       *guestAccess
	ingressTable *ingressTable
	inventory    *inventoryReader
	jobService   *jobService
	logKeeper    *logKeeper
	node         *nodeState
	ports        *portGuard
	pruner       *artifactPruner
	restarter    *restarter
	site         *siteRelay
	supervisor   *services.Supervisor
	upgrader     *upgrader
	written      *writtenFiles
}

// consumeCommands runs the one-off commands that the controller sends, until ctx is done.
func (cr *commandRouter) consumeCommands(ctx context.Context, conn *bus.Conn) {
	machine := cr.logKeeper.commandMachine()
	jobs := cr.jobService.startJobRunner(ctx, func(ctx context.Context, status command.JobStatus) error {
		return cr.publishSigned(ctx, conn, command.JobTopic, status.Run, status)
	})
	defer jobs.running.Wait()
	tunnels := streams.New(ctx, streams.Config{
		Node: cr.cfg.Node, SealingKey: cr.identity.Sealing, Engine: cr.engine, RunningContainer: machine.RunningContainer,
		ServicePID: func(resource string) int { return cr.supervisor.Status()[resource].Pid }, Past: cr.backups, Log: cr.log,
	})
	defer tunnels.Wait()
	var runner *commands.Runner
	collect := func(ctx context.Context, _ command.Order) (any, error) {
		return cr.bundler.collectSupportBundle(ctx, machine, runner.Journal)
	}
	readDeclaration := func(context.Context, command.Order) (any, error) { return cr.node.currentDeclaration(), nil }
	handlers := slices.Concat(
		machine.Handlers(), cr.backupHandlers(), cr.databaseHandlers(tunnels), cr.guests.vmHandlers(jobs, tunnels), cr.site.siteHandlers())
	runner = openCommandRunner(ctx, commands.Config{
		Dir: cr.layout.statePath("commands"), Node: cr.cfg.Node, Key: ed25519.PublicKey(cr.cfg.DeclarationKey),
		Epoch: func() int64 { return cr.node.snapshotState().Epoch },
		Handlers: append(handlers,
			commands.Handler{Kind: command.Restart, Do: cr.restarter.handleRestart},
			commands.Handler{Kind: command.Prune, Do: cr.guarded.handlePrune},
			commands.Handler{Kind: command.PruneModule, Do: cr.pruner.handlePruneModule, RefusedWith: command.Prune.Name},
			commands.Handler{Kind: command.RemoveProject, Do: cr.dataCommands.handleRemoveProject, RefusedWith: command.RemoveVolume.Name},
			commands.Handler{Kind: command.RemoveVolume, Do: cr.dataCommands.handleRemoveVolume},
			commands.Handler{Kind: command.NameVolume, Do: cr.dataCommands.handleNameVolume},
			commands.Handler{Kind: command.ShareSecret, Do: cr.dataCommands.handleShareSecret},
			commands.Handler{Kind: command.ScanWritten, Do: cr.written.handleScanWritten},
			commands.Handler{Kind: nodescan.Kind, Do: cr.written.handleNodeScan, RefusedWith: command.ScanWritten.Name},
			commands.Handler{Kind: command.StartJob, Do: jobs.handleStart},
			commands.Handler{Kind: command.StopJob, Do: jobs.handleStop},
			commands.Handler{Kind: command.DropDatabase, Do: cr.dataCommands.handleDropDatabase},
			commands.Handler{Kind: command.IngressTable, Do: cr.ingressTable.handleIngressTable},
			commands.Handler{Kind: admission.Update, Do: cr.ports.handleAdmission},
			commands.Handler{Kind: datagate.Confirm, Do: cr.gate.handleConfirmation},
			commands.Handler{Kind: command.TunnelExec, Do: tunnels.Open, RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.TunnelForward, Do: tunnels.Open, RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.TunnelCopy, Do: tunnels.CopyHandler(cr.data.copyFiles), RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.Collect, Do: collect},
			commands.Handler{Kind: command.ReadDeclaration, Do: readDeclaration},
			commands.Handler{Kind: command.PartitionGPU, Do: cr.devices.handlePartitionGPU},
			commands.Handler{Kind: command.Upgrade, Do: cr.upgrader.prepareUpgrade, Leave: cr.upgrader.requestRestart, Back: cr.upgrader.verifyUpgrade},
		),
		Refuse: cr.cfg.Refuse, Settings: cr.layout.ConfigFile(),
		Log: cr.log,
		Say: func(ctx context.Context, answer command.Answer) error {
			return cr.publishSigned(ctx, conn, command.Topic, answer.ID, answer)
		},
	})
	if runner == nil {
		return
	}
	defer runner.Wait()
	runner.Resume(ctx)
	go cr.site.watchSite(ctx)
	go cr.inventory.watchFirstBoot(ctx)
	// Run the command under ctx instead of the broker message's context, so that it continues if the broker
	// connection is lost.
	err := conn.Consume(ctx, bus.CommandQueue(cr.cfg.Node), 1, func(_ context.Context, d bus.Delivery) error {
		if err := runner.Take(ctx, d.CorrelationID, d.Body); err != nil {
			return bus.Requeue(err)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		cr.log.Error("stopped consuming commands", "error", err)
	}
}

// openCommandRunner retries until the runner's journal opens, which a full disk can prevent. It returns nil if
// ctx is done first.
func openCommandRunner(ctx context.Context, config commands.Config) *commands.Runner {
	runner, err := backoff.RetryValue(ctx, backoff.Policy{
		Delay: time.Second, MaxDelay: time.Minute,
		OnRetry: func(err error, delay time.Duration) {
			config.Log.Error("failed to start the command runner", "error", err, "retry", delay)
		},
	}, func() (*commands.Runner, error) { return commands.Open(config) })
	if err != nil {
		return nil
	}
	return runner
}

func (cr *commandRouter) publishSigned(ctx context.Context, conn *bus.Conn, topic, id string, message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	return conn.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyReport(cr.cfg.Node) + "." + topic, CorrelationID: id, Type: "answer", Body: body,
		Headers: map[string]any{command.SignatureHeader: command.Attest(cr.identity.Signing, cr.cfg.Node, body)},
	})
}
