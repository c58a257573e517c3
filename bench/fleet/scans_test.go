package fleet_test

import (
	"context"
	"crypto/ed25519"
	"encoding/json"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
)

// All simulated hosts share one key.
var publicIdentity, privateIdentity, _ = ed25519.GenerateKey(nil)

// answerScan finds no written files, in one module or in several.
func (h *host) answerScan(ctx context.Context, d bus.Delivery) error {
	var order struct {
		ID      string
		Payload struct{ Modules []written.ScanIn }
	}
	if err := json.Unmarshal(d.Body, &order); err != nil {
		return err
	}
	if err := h.answer(ctx, command.Answer{ID: order.ID, State: command.StateAccepted}); err != nil {
		return err
	}
	var result any = []written.Path{}
	if modules := order.Payload.Modules; modules != nil {
		byModule := map[string]struct{}{}
		for _, in := range modules {
			byModule[in.Module] = struct{}{}
		}
		result = byModule
	}
	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return h.answer(ctx, command.Answer{ID: order.ID, State: command.StateSucceeded, Result: text})
}

func (h *host) answer(ctx context.Context, answer command.Answer) error {
	body, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	signature := command.Attest(privateIdentity, h.name, body)
	return h.conn.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyReport(h.name) + "." + command.Topic, Body: body, Headers: map[string]any{command.SignatureHeader: signature},
	})
}
