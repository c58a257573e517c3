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
	"github.com/mesh-control/mesh/reconcile/host/streams"
	"github.com/mesh-control/mesh/reconcile/internal/admission"
	"github.com/mesh-control/mesh/reconcile/internal/datagate"
)

// consumeCommands runs the one-off commands that the controller sends, until ctx is done.
func (h *Host) consumeCommands(ctx context.Context, conn *bus.Conn) {
	machine := h.logKeeper.commandMachine()
	jobs := h.startJobRunner(ctx, func(ctx context.Context, status command.JobStatus) error {
		return h.publishSigned(ctx, conn, command.JobTopic, status.Run, status)
	})
	defer jobs.running.Wait()
	tunnels := streams.New(ctx, streams.Config{
		Node: h.cfg.Node, SealingKey: h.identity.Sealing, Engine: h.engine, RunningContainer: machine.RunningContainer,
		ServicePID: func(resource string) int { return h.supervisor.Status()[resource].Pid }, Log: h.log,
	})
	defer tunnels.Wait()
	var runner *commands.Runner
	collect := func(ctx context.Context, _ command.Order) (any, error) {
		return h.collectSupportBundle(ctx, machine, runner.Journal)
	}
	runner = openCommandRunner(ctx, commands.Config{
		Dir: h.layout.statePath("commands"), Node: h.cfg.Node, Key: ed25519.PublicKey(h.cfg.DeclarationKey),
		Epoch: func() int64 { return h.node.snapshotState().Epoch },
		Handlers: append(slices.Concat(machine.Handlers(), h.backupHandlers(machine), h.databaseHandlers(machine, tunnels), h.guests.vmHandlers(jobs, tunnels), h.site.siteHandlers()),
			commands.Handler{Kind: command.Restart, Do: h.handleRestart},
			commands.Handler{Kind: command.Prune, Do: h.handlePrune},
			commands.Handler{Kind: command.PruneModule, Do: h.pruner.handlePruneModule, RefusedWith: command.Prune.Name},
			commands.Handler{Kind: command.RemoveProject, Do: h.handleRemoveProject, RefusedWith: command.RemoveVolume.Name},
			commands.Handler{Kind: command.RemoveVolume, Do: h.handleRemoveVolume},
			commands.Handler{Kind: command.NameVolume, Do: h.handleNameVolume},
			commands.Handler{Kind: command.ScanWritten, Do: h.written.handleScanWritten},
			commands.Handler{Kind: command.StartJob, Do: jobs.handleStart},
			commands.Handler{Kind: command.StopJob, Do: jobs.handleStop},
			commands.Handler{Kind: command.DropDatabase, Do: h.handleDropDatabase},
			commands.Handler{Kind: command.IngressTable, Do: h.ingressTable.handleIngressTable},
			commands.Handler{Kind: admission.Update, Do: h.ports.handleAdmission},
			commands.Handler{Kind: datagate.Confirm, Do: h.gate.handleConfirmation},
			commands.Handler{Kind: command.TunnelExec, Do: tunnels.Open, RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.TunnelForward, Do: tunnels.Open, RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.TunnelCopy, Do: tunnels.CopyHandler(dataMachine{h, machine}.copyFiles), RefusedWith: command.Exec.Name},
			commands.Handler{Kind: command.Collect, Do: collect},
			commands.Handler{Kind: command.PartitionGPU, Do: h.devices.handlePartitionGPU},
			commands.Handler{Kind: command.Upgrade, Do: h.upgrader.prepareUpgrade, Leave: h.upgrader.requestRestart, Back: h.upgrader.verifyUpgrade},
		),
		Refuse: h.cfg.Refuse, Settings: h.layout.ConfigFile(),
		Log: h.log,
		Say: func(ctx context.Context, answer command.Answer) error {
			return h.publishSigned(ctx, conn, command.Topic, answer.ID, answer)
		},
	})
	if runner == nil {
		return
	}
	defer runner.Wait()
	runner.Resume(ctx)
	go h.site.watchSite(ctx)
	go h.inventory.watchFirstBoot(ctx)
	// Run the command under ctx instead of the broker message's context, so that it continues if the broker
	// connection is lost.
	err := conn.Consume(ctx, bus.CommandQueue(h.cfg.Node), 1, func(_ context.Context, d bus.Delivery) error {
		if err := runner.Take(ctx, d.CorrelationID, d.Body); err != nil {
			return bus.Requeue(err)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		h.log.Error("stopped consuming commands", "error", err)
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

func (h *Host) publishSigned(ctx context.Context, conn *bus.Conn, topic, id string, message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	return conn.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyReport(h.cfg.Node) + "." + topic, CorrelationID: id, Type: "answer", Body: body,
		Headers: map[string]any{command.SignatureHeader: command.Attest(h.identity.Signing, h.cfg.Node, body)},
	})
}
