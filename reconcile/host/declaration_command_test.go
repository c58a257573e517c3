package host_test

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestRestartedHostReturnsItsDeclarationAsSigned(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.mustApply(schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("<a & b>")})
	controller := n.connectToBroker(testenv.Broker(t))
	answers := bus.Queue{Name: "answers." + n.name,
		Bindings: []bus.Binding{{Exchange: bus.Answers, Key: bus.KeyReport(n.name) + "." + command.Topic}}}
	check(t, bus.Declare(t.Context(), controller.conn, bus.Topology{Queues: []bus.Queue{answers}}))
	defer n.runHost()()

	controller.sendCommand("read", command.ReadDeclaration, command.NodeIn{})
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var answer command.Answer
	_ = controller.conn.Consume(ctx, answers.Name, 1, func(_ context.Context, d bus.Delivery) error {
		if json.Unmarshal(d.Body, &answer) != nil || answer.State != command.StateAccepted {
			stop()
		}
		return nil
	})
	var returned schema.Declaration
	if err := json.Unmarshal(answer.Result, &returned); err != nil {
		t.Fatalf("response = %+v: %v", answer, err)
	}
	if returned.Generation != n.gen {
		t.Fatalf("response = %+v, want the declaration of generation %d", answer, n.gen)
	}
	check(t, pki.VerifyDeclaration(n.key.Public().(ed25519.PublicKey), returned))
}
