package host

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// runBrokerClient consumes declarations and commands and publishes reports until ctx is done. It reconnects
// indefinitely; a broker outage changes nothing on the machine.
func (h *Host) runBrokerClient(ctx context.Context) {
	config := bus.NewConfig(*h.cfg.Broker)
	config.Name, config.Log, config.Reload = "mesh-host "+h.cfg.Node, h.log, h.brokerCredential
	conn := bus.Dial(ctx, config)
	defer conn.Close()
	h.broker.Store(conn)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.sendReports(ctx, conn) })
	wg.Go(func() { h.consumeCommands(ctx, conn) })
	wg.Go(func() { h.ports.stayAdmitted(ctx, conn) })
	queue := bus.DeclareQueue(h.cfg.Node)
	err := conn.Consume(ctx, queue, 1, func(_ context.Context, d bus.Delivery) error {
		return h.acceptFromBroker(d.Body) // an error requeues the message
	})
	if err != nil && ctx.Err() == nil {
		h.log.Error("stopped consuming declarations", "error", err)
	}
}

// addBrokerStatus adds the state of the broker connection to a local status report.
func (h *Host) addBrokerStatus(r *schema.Report) {
	if conn := h.broker.Load(); conn != nil {
		setInventory(r, schema.InventoryBroker, h.brokerStatus(conn.State()))
	}
}

func (h *Host) brokerStatus(s bus.State) schema.BrokerStatus {
	rejoin := "run mesh node invite " + h.cfg.Node + " --rejoin on a machine with the mesh CLI, then run the printed command here"
	switch {
	case s.Cause == nil && s.Blocked != "":
		return schema.BrokerStatus{
			Connected: true, Problem: "the broker is blocking publishers: " + s.Blocked, Fix: "run mesh doctor on a machine with the mesh CLI",
		}
	case s.Cause == nil:
		return schema.BrokerStatus{Connected: s.Publishing}
	case errors.Is(s.Cause, bus.ErrRefused), h.ports.rejected.Load():
		return schema.BrokerStatus{
			Problem: "the broker rejects this machine's credentials: the node was forgotten, or another machine has replaced it",
			Fix:     rejoin + "; omit --rejoin if the node was forgotten",
		}
	case errors.Is(s.Cause, pki.ErrPin):
		return schema.BrokerStatus{Problem: "the server is not this mesh's broker, so no credentials were sent: " + s.LastError, Fix: rejoin}
	}
	return schema.BrokerStatus{Problem: "the broker is unreachable, retrying automatically: " + s.LastError}
}

// acceptFromBroker processes a declaration from the broker. It returns an error only if a redelivery may help. That
// excludes a declaration that cannot be saved: the host retries it itself, so that newer ones do not queue behind it.
func (h *Host) acceptFromBroker(data []byte) error {
	err := h.Accept("declaration", data)
	switch {
	case err == nil:
		return h.followDeclaredBroker(h.node.currentDeclaration())
	case errors.Is(err, ErrOld), errors.Is(err, ErrRefused), errors.Is(err, errUnsaved):
		return nil
	}
	return err
}

// minReportInterval is the minimum time between two reports, unless the controller is waiting for a result.
const minReportInterval = 250 * time.Millisecond

func (h *Host) sendReports(ctx context.Context, conn *bus.Conn) {
	ticker := time.NewTicker(h.cfg.reportInterval())
	defer ticker.Stop()
	for {
		report := h.Report(ctx)
		h.inventory.addMachineDetailsToReport(&report, conn.State())
		if err := h.sendReport(ctx, conn, report); err != nil && ctx.Err() == nil {
			h.log.Debug("failed to publish report", "error", err)
		} else if err == nil {
			h.upgrader.markBinaryHealthy()
		}
		if !h.awaitNextReport(ctx, ticker.C) {
			return
		}
	}
}

// awaitNextReport waits until a report is due. It returns false if ctx is done first.
func (h *Host) awaitNextReport(ctx context.Context, periodic <-chan time.Time) bool {
	select {
	case <-ctx.Done():
	case <-h.resultDue:
	case <-time.After(minReportInterval):
		select {
		case <-ctx.Done():
		case <-h.resultDue:
		case <-h.reportDue:
		case <-periodic:
		}
	}
	return ctx.Err() == nil
}

// sendReport publishes a report and waits for the broker's confirmation. It gives up after one report
// interval, because the next report is then due.
func (h *Host) sendReport(ctx context.Context, conn *bus.Conn, r schema.Report) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, h.cfg.reportInterval())
	defer cancel()
	return conn.Publish(ctx, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(h.cfg.Node), Type: "report", Body: body})
}
