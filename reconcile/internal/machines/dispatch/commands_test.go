package dispatch_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// commandState returns a command's state, or "" if it does not exist.
func commandState(m *mesh, id string) string {
	var state string
	err := m.Pool.QueryRow(m.T.Context(), `SELECT state FROM mesh.commands WHERE id = $1`, id).Scan(&state)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		m.T.Error(err)
	}
	return state
}

func TestCommandRollsBackWithTransaction(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	var lost string
	undone := errors.New("undone")
	err := m.Host.Context().Transact(t.Context(), func(tx pgx.Tx) (err error) {
		if lost, err = m.Host.Context().Commands.Enqueue(t.Context(), tx, newPruneCommand("n1", "", time.Hour)); err != nil {
			return err
		}
		return undone
	})
	if !errors.Is(err, undone) || commandState(m, lost) != "" {
		t.Errorf("a command outlived its transaction: %v", err)
	}
}

func TestCommandKeyDeduplicatesPerNode(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Join("n2")
	first, err := m.EnqueueCommand(newPruneCommand("n1", "k", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	again, err := m.EnqueueCommand(newPruneCommand("n1", "k", time.Hour))
	if err != nil || again != first {
		t.Errorf("IDs for the same key = %s and %s, %v; want equal IDs", first, again, err)
	}
	other, err := m.EnqueueCommand(newPruneCommand("n2", "k", time.Hour))
	failOn(t, err)
	if other == first {
		t.Errorf("ID for the same key on another node = %s, want a new ID", other)
	}
}

func TestEnqueueRejectsUnknownCommand(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	for _, wrong := range []extension.Command{
		{Node: "n1", Kind: "nobody.knows", Payload: command.NodeIn{}, NotAfter: time.Now().Add(time.Hour)},
		{Node: "n1", Kind: command.Prune.Name, Payload: map[string]int{"more": 1}, NotAfter: time.Now().Add(time.Hour)},
	} {
		if id, err := m.EnqueueCommand(wrong); err == nil {
			t.Errorf("Enqueue(%+v) = %s, want an error", wrong, id)
		}
	}
}

func TestLongExpiredCommandIsNotDelivered(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	late, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Second))
	if err != nil {
		t.Fatal(err)
	}
	taken, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the command expires", func() bool { return commandState(m, late) == command.StateExpired })

	// The host connects only now, so it must receive only the unexpired command. The controller must accept
	// the host's first response and ignore later ones.
	conn := m.Dial("n1", bus.NodeAccount)
	var seen atomic.Pointer[command.Order]
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = conn.Consume(ctx, bus.CommandQueue("n1"), 1, func(_ context.Context, d bus.Delivery) error {
			var order command.Order
			if err := json.Unmarshal(d.Body, &order); err != nil || order.ID == late {
				t.Errorf("received an expired or malformed command %s: %v", d.Body, err)
			}
			seen.Store(&order)
			for _, state := range []string{command.StateSucceeded, command.StateFailed} {
				m.Publish(conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport("n1") + "." + command.Topic}, command.Answer{ID: order.ID, State: state})
			}
			return nil
		})
	}()
	defer func() { stop(); <-done }()
	waitUntil(t, "the unexpired command succeeds", func() bool { return commandState(m, taken) == command.StateSucceeded })
	if order := seen.Load(); order.Node != "n1" || order.By != "anna" || len(order.Signature) == 0 {
		t.Errorf("order = %+v, want a signed order for n1 by anna", order)
	}
}

func TestCommandCancelledDuringDeliveryIsNotPublished(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	enqueue := func() string {
		id, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
		must(err)
		return id
	}
	first, cancelled, last := enqueue(), enqueue(), enqueue()
	waitUntil(t, "the commands wait for the host", func() bool {
		var waiting int
		must(m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.commands WHERE note <> ''`).Scan(&waiting))
		return waiting == 3
	})

	// The lock stops the delivery after it has read all commands and published the first.
	lock, err := m.Pool.Begin(t.Context())
	must(err)
	defer func() { _ = lock.Rollback(context.Background()) }()
	_, err = lock.Exec(t.Context(), `SELECT FROM mesh.commands WHERE id = $1 FOR UPDATE`, first)
	must(err)
	conn := m.Dial("n1", bus.NodeAccount)
	var received sync.Map
	var consuming sync.WaitGroup
	t.Cleanup(consuming.Wait)
	consuming.Go(func() {
		_ = conn.Consume(t.Context(), bus.CommandQueue("n1"), 1, func(_ context.Context, d bus.Delivery) error {
			received.Store(d.CorrelationID, true)
			return nil
		})
	})
	hasReceived := func(id string) bool {
		_, found := received.Load(id)
		return found
	}
	waitUntil(t, "the first command arrives", func() bool { return hasReceived(first) })
	m.Transact(func(tx pgx.Tx) error { return m.Host.Context().Commands.Cancel(t.Context(), tx, cancelled) })
	must(lock.Rollback(t.Context()))

	waitUntil(t, "the last command arrives", func() bool { return hasReceived(last) })
	if hasReceived(cancelled) {
		t.Error("the host received the cancelled command")
	}
}

// A host must not be able to respond to a command that was sent to another node.
//
// The test also sends a response that contains NUL bytes. If the controller failed to store it, the broker
// would redeliver it forever.
func TestHostCanOnlyUpdateOwnCommands(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	m.Join("n1")
	m.Join("n2")
	own, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	other, err := m.EnqueueCommand(newPruneCommand("n2", "", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	conn := m.Dial("n1", bus.NodeAccount)
	for _, answer := range []command.Answer{
		{ID: other, State: command.StateSucceeded}, {ID: other, State: command.StateAccepted}, {ID: "nobody's", State: command.StateSucceeded},
		{ID: "\x00", State: command.StateSucceeded}, {ID: own, State: command.StateCancelled},
		{ID: own, State: command.StateFailed, Reason: "Fail\x00ed", Message: "it \x00 broke"},
	} {
		m.Publish(conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport("n1") + "." + command.Topic}, answer)
	}
	waitUntil(t, "the response to n1's command is recorded", func() bool { return commandState(m, own) == command.StateFailed })
	if state := commandState(m, other); state != command.StatePending {
		t.Errorf("state of n2's command = %s, want pending", state)
	}
}

func TestEnqueueRejectsInvalidPayload(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	for _, wrong := range []any{
		map[string]any{"resources": []string{"m/s"}, "more": 1}, map[string]any{"resources": "m/s"}, map[string]any{"Resources": []string{"m/s"}}, []string{"m/s"},
	} {
		id, err := m.EnqueueCommand(extension.Command{
			Node: "n1", Kind: command.Restart.Name, Payload: wrong, NotAfter: time.Now().Add(time.Hour),
		})
		if refused := (*api.Error)(nil); !errors.As(err, &refused) || refused.Code != api.CodeInvalidInput {
			t.Errorf("Enqueue with payload %v = %q, %v; want an invalid input error", wrong, id, err)
		}
	}
}

func TestLongAcceptedCommandTimesOut(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	conn := m.Dial("n1", bus.NodeAccount)
	accepted := func(ago time.Duration) string {
		id, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		m.Publish(conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport("n1") + "." + command.Topic}, command.Answer{ID: id, State: command.StateAccepted})
		waitUntil(t, "the command is accepted", func() bool { return commandState(m, id) == command.StateAccepted })
		if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.commands SET accepted_at = accepted_at - $2::interval WHERE id = $1`, id, ago); err != nil {
			t.Fatal(err)
		}
		return id
	}
	before, after := accepted(command.Prune.Timeout-time.Minute), accepted(command.Prune.Timeout+time.Minute)
	waitUntil(t, "the overdue command times out", func() bool { return commandState(m, after) == command.StateTimedOut })
	if state := commandState(m, before); state != command.StateAccepted {
		t.Errorf("state of the command with time left = %s, want accepted", state)
	}
}

func TestAttestedCommandRequiresNodeSignature(t *testing.T) {
	m := newMesh(t)
	signs, other := m.Join("n1"), m.Join("n2")
	enqueueExec := func(n *reconciletest.Machine) string {
		id, err := m.EnqueueCommand(extension.Command{
			Node: n.Name, Kind: command.Exec.Name, Payload: command.ExecIn{Resource: "m/c", Command: []string{"date"}}, NotAfter: time.Now().Add(time.Hour),
		})
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	conns := map[string]*bus.Conn{}
	answer := func(n *reconciletest.Machine, a command.Answer, sign func(body []byte) []byte) {
		if conns[n.Name] == nil {
			conns[n.Name] = m.Dial(n.Name, bus.NodeAccount)
		}
		body, err := json.Marshal(a)
		if err != nil {
			t.Fatal(err)
		}
		message := bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(n.Name) + "." + command.Topic}
		if sign != nil {
			message.Headers = map[string]any{command.SignatureHeader: sign(body)}
		}
		m.Publish(conns[n.Name], message, json.RawMessage(body))
	}
	id := enqueueExec(signs)
	done := command.Answer{ID: id, State: command.StateSucceeded, Result: json.RawMessage(`{"exitCode":0}`)}
	accepted := command.Answer{ID: id, State: command.StateAccepted}
	answer(signs, done, nil)
	answer(signs, accepted, nil)
	answer(signs, done, func([]byte) []byte { return command.Attest(signs.Identity, "n1", []byte(`{"exitCode":1}`)) })
	answer(signs, done, func(body []byte) []byte { return command.Attest(other.Identity, "n1", body) })
	answer(signs, done, func(body []byte) []byte { return command.Attest(signs.Identity, "n2", body) })
	var refused int
	waitUntil(t, "all five are refused", func() bool {
		err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.refused_messages WHERE reason LIKE 'n1 did not sign this answer to command %'`).Scan(&refused)
		return err == nil && refused == 5
	})
	if state := commandState(m, id); state != command.StatePending {
		t.Errorf("state after badly signed responses = %s, want pending", state)
	}
	answer(signs, done, func(body []byte) []byte { return command.Attest(signs.Identity, "n1", body) })
	waitUntil(t, "the signed response is accepted", func() bool { return commandState(m, id) == command.StateSucceeded })
}

func TestBatchPruneRequiresApproval(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Join("n2")
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "anna", Grants: []api.Grant{{Role: "admin"}}})
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "admin"}}})
	out := mustCall(m, api.NodePruneMany, api.NodePruneManyIn{Nodes: []string{"n1", "n2"}, Reason: "disks are full"})
	if !out.Held || out.Size != 2 || out.Required != 1 {
		t.Fatalf("batch = %+v, want 2 commands held for 1 approval", out)
	}
	states := func() (all string) {
		err := m.Pool.QueryRow(t.Context(), `SELECT string_agg(state, ' ' ORDER BY node) FROM mesh.commands WHERE batch = $1`, out.BatchID).Scan(&all)
		if err != nil {
			t.Error(err)
		}
		return all
	}
	conn := m.Dial("n1", bus.NodeAccount)
	ctx, stop := context.WithCancel(t.Context())
	delivered := make(chan string, 4)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = conn.Consume(ctx, bus.CommandQueue("n1"), 1, func(_ context.Context, d bus.Delivery) error { delivered <- d.CorrelationID; return nil })
	}()
	defer func() { stop(); <-done }()
	// A single command is delivered immediately, while the batch waits for approval.
	if _, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour)); err != nil {
		t.Fatal(err)
	}
	<-delivered
	if got := states(); got != "held held" || len(delivered) != 0 {
		t.Errorf("before approval: states = %s, %d delivered; want both held and none delivered", got, len(delivered))
	}
	if _, err := api.BatchApprove.Do(t.Context(), namedOperator{m, "max"}, api.BatchRef{ID: out.BatchID}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-delivered:
	case <-time.After(testenv.Timeout):
		t.Errorf("no command delivered after approval; states = %s", states())
	}
}

// namedOperator is an api.Caller with a given operator name and all permissions.
type namedOperator struct {
	m    *mesh
	name string
}

func (a namedOperator) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := a.m.Host.Invoke(ctx, extension.Caller{Name: a.name, Actions: []string{"mesh:*:*"}}, strings.TrimPrefix(path, "/api/mesh/"), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

func TestCancelledCommandIsNotDelivered(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	id, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	cancel := func(txErr error) {
		t.Helper()
		err := m.Host.Context().Transact(t.Context(), func(tx pgx.Tx) error {
			return errors.Join(m.Host.Context().Commands.Cancel(t.Context(), tx, id), txErr)
		})
		if !errors.Is(err, txErr) {
			t.Fatal(err)
		}
	}
	cancel(errors.New("undone"))
	if state := commandState(m, id); state != command.StatePending {
		t.Errorf("state after a rolled-back cancellation = %s, want pending", state)
	}
	cancel(nil)
	other, err := m.EnqueueCommand(newPruneCommand("n1", "", time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	conn := m.Dial("n1", bus.NodeAccount)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	first := make(chan string, 4)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = conn.Consume(ctx, bus.CommandQueue("n1"), 1, func(_ context.Context, d bus.Delivery) error { first <- d.CorrelationID; return nil })
	}()
	if got := <-first; got != other {
		t.Errorf("delivered command = %s, want %s", got, other)
	}
	stop()
	<-done
	if state := commandState(m, id); state != command.StateCancelled || len(first) != 0 {
		t.Errorf("state = %s, want cancelled and no further delivery", state)
	}
}
