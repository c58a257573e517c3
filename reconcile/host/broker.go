package host

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// brokerClient connects the host to the broker.
type brokerClient struct {
	*environment
	acceptor      *acceptor
	broker        *atomic.Pointer[bus.Conn]
	commandRouter *commandRouter
	inventory     *inventoryReader
	ports         *portGuard
	reporter      *reporter
	upgrader      *upgrader
}

// runBrokerClient consumes declarations and commands and publishes reports until ctx is done. It reconnects
// indefinitely; a broker outage changes nothing on the machine.
func (b *brokerClient) runBrokerClient(ctx context.Context) {
	config := bus.NewConfig(*b.cfg.Broker)
	config.Name, config.Log, config.Reload = "mesh-host "+b.cfg.Node, b.log, b.brokerCredential
	conn := bus.Dial(ctx, config)
	defer conn.Close()
	b.broker.Store(conn)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.sendReports(ctx, conn) })
	wg.Go(func() { b.commandRouter.consumeCommands(ctx, conn) })
	wg.Go(func() { b.ports.stayAdmitted(ctx, conn) })
	queue := bus.DeclareQueue(b.cfg.Node)
	err := conn.Consume(ctx, queue, 1, func(_ context.Context, d bus.Delivery) error {
		return b.acceptor.acceptFromBroker(d.Body) // an error requeues the message
	})
	if err != nil && ctx.Err() == nil {
		b.log.Error("stopped consuming declarations", "error", err)
	}
}

// addBrokerStatus adds the state of the broker connection to a local status report.
func (b *brokerClient) addBrokerStatus(r *schema.Report) {
	if conn := b.broker.Load(); conn != nil {
		setInventory(r, schema.InventoryBroker, b.brokerStatus(conn.State()))
	}
}

func (b *brokerClient) brokerStatus(s bus.State) schema.BrokerStatus {
	rejoin := "run mesh node invite " + b.cfg.Node + " --rejoin on a machine with the mesh CLI, then run the printed command here"
	switch {
	case s.Cause == nil && s.Blocked != "":
		return schema.BrokerStatus{
			Connected: true, Problem: "the broker is blocking publishers: " + s.Blocked, Fix: "run mesh doctor on a machine with the mesh CLI",
		}
	case s.Cause == nil:
		return schema.BrokerStatus{Connected: s.Publishing}
	case errors.Is(s.Cause, bus.ErrRefused), b.ports.rejected.Load():
		return schema.BrokerStatus{
			Problem: "the broker rejects this machine's credentials: the node was forgotten, or another machine has replaced it",
			Fix:     rejoin + "; omit --rejoin if the node was forgotten",
		}
	case errors.Is(s.Cause, pki.ErrPin):
		return schema.BrokerStatus{Problem: "the server is not this mesh's broker, so no credentials were sent: " + s.LastError, Fix: rejoin}
	}
	return schema.BrokerStatus{Problem: "the broker is unreachable, retrying automatically: " + s.LastError}
}

// minReportInterval is the minimum time between two reports, unless the controller is waiting for a result.
const minReportInterval = 250 * time.Millisecond

func (b *brokerClient) sendReports(ctx context.Context, conn *bus.Conn) {
	ticker := time.NewTicker(b.cfg.reportInterval())
	defer ticker.Stop()
	failureLevel := slog.LevelWarn
	for {
		report := b.reporter.report(ctx)
		b.inventory.addMachineDetailsToReport(&report, conn.State())
		err := b.sendReport(ctx, conn, report)
		if err == nil {
			b.upgrader.markBinaryHealthy()
			failureLevel = slog.LevelWarn
		} else if ctx.Err() == nil {
			b.log.Log(ctx, failureLevel, "failed to publish report", "error", err)
			failureLevel = slog.LevelDebug // one warning for each outage
		}
		if !b.awaitNextReport(ctx, ticker.C) {
			return
		}
	}
}

// awaitNextReport waits until a report is due. It returns false if ctx is done first.
func (b *brokerClient) awaitNextReport(ctx context.Context, periodic <-chan time.Time) bool {
	select {
	case <-ctx.Done():
	case <-b.resultDue:
	case <-time.After(minReportInterval):
		select {
		case <-ctx.Done():
		case <-b.resultDue:
		case <-b.reportDue:
		case <-periodic:
		}
	}
	return ctx.Err() == nil
}

// sendReport publishes a report and waits for the broker's confirmation. It gives up after one report
// interval, because the next report is then due.
func (b *brokerClient) sendReport(ctx context.Context, conn *bus.Conn, r schema.Report) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, b.cfg.reportInterval())
	defer cancel()
	return conn.Publish(ctx, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(b.cfg.Node), Type: "report", Body: body})
}
