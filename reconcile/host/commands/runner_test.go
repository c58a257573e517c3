package commands_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/schema"
)

// key signs the commands of all tests.
var key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(...string) error{"host": runBlockedHost})
	testenv.Run(m)
}

// runBlockedHost is a child process that starts two commands, prints a line for each, and blocks until it is
// killed.
func runBlockedHost(args ...string) error {
	stuck := func(ctx context.Context, _ command.Order) (any, error) {
		fmt.Println("begun")
		<-ctx.Done()
		return nil, ctx.Err()
	}
	r, err := openRunner(args[0], stuck, func(command.Answer) {})
	if err != nil {
		return err
	}
	for _, kind := range []string{"once", "again"} {
		if err := r.Take(context.Background(), kind, signedCommand(kind, kind, nil)); err != nil {
			return err
		}
	}
	r.Wait()
	return nil
}

type payload struct {
	Word string `json:"word"`
}

// openRunner returns a runner with three command kinds: "again" is safe to retry, "once" is not, and
// "refused" is disabled.
func openRunner(dir string, do func(context.Context, command.Order) (any, error), onResponse func(command.Answer)) (*commands.Runner, error) {
	return openRunnerWithHandlers(dir, onResponse,
		commands.Handler{Kind: newControlCommandKind("once", nil), Do: do},
		commands.Handler{Kind: newControlCommandKind("again", func(k *command.Kind) { k.RetrySafe = true }), Do: do},
		commands.Handler{Kind: newControlCommandKind("refused", nil), Do: do})
}

// newControlCommandKind returns a test command kind in [command.LaneControl], customised by the modify callback.
func newControlCommandKind(name string, modify func(*command.Kind)) command.Kind {
	kind := command.Kind{Name: name, Lane: command.LaneControl, Timeout: time.Minute, Payload: payload{}}
	if modify != nil {
		modify(&kind)
	}
	return kind
}

func openRunnerWithHandlers(dir string, onResponse func(command.Answer), handlers ...commands.Handler) (*commands.Runner, error) {
	return commands.Open(commands.Config{
		Dir: dir, Node: "n1", Key: key.Public().(ed25519.PublicKey), Epoch: func() int64 { return 2 }, Log: slog.New(slog.DiscardHandler),
		Handlers: handlers, Refuse: []string{"refused"}, Settings: "config.json",
		Say: func(_ context.Context, a command.Answer) error { onResponse(a); return nil },
	})
}

// signedCommand returns a signed command for node n1. The optional modify callback edits the command before
// it is signed.
func signedCommand(id, kind string, modify func(*command.Order)) []byte {
	o := command.Order{
		Schema: schema.Version, ID: id, Node: "n1", Epoch: 2, Kind: kind, By: "anna",
		Expires: time.Now().Add(time.Hour).UTC(), Payload: json.RawMessage(`{"word":"w"}`),
	}
	if modify != nil {
		modify(&o)
	}
	if err := o.Sign(key); err != nil {
		panic(err)
	}
	text, err := json.Marshal(o)
	if err != nil {
		panic(err)
	}
	return text
}

// responseRecorder collects the final responses of commands.
type responseRecorder struct {
	t         *testing.T
	responses chan command.Answer
}

func newResponseRecorder(t *testing.T) responseRecorder {
	return responseRecorder{t, make(chan command.Answer, 100)}
}

func (h responseRecorder) recordResponse(a command.Answer) {
	if a.State != command.StateAccepted {
		h.responses <- a
	}
}

func (h responseRecorder) nextResponse() command.Answer {
	h.t.Helper()
	select {
	case a := <-h.responses:
		return a
	case <-time.After(30 * time.Second):
		h.t.Fatal("timed out waiting for a response")
		return command.Answer{}
	}
}

func TestRunnerRejectsInvalidCommands(t *testing.T) {
	t.Parallel()
	responses, done := newResponseRecorder(t), atomic.Int32{}
	r, err := openRunner(t.TempDir(), func(context.Context, command.Order) (any, error) { done.Add(1); return nil, nil }, responses.recordResponse)
	if err != nil {
		t.Fatal(err)
	}
	tampered := strings.Replace(string(signedCommand("tampered", "once", nil)), `"word":"w"`, `"word":"x"`, 1)
	for _, c := range []struct {
		name, reason string
		body         []byte
	}{
		{"tampered", command.WrongSignature, []byte(tampered)},
		{"other node", command.OtherNode, signedCommand("a", "once", func(o *command.Order) { o.Node = "n2" })},
		{"old epoch", command.OldEpoch, signedCommand("b", "once", func(o *command.Order) { o.Epoch = 1 })},
		{"expired", command.Expired, signedCommand("c", "once", func(o *command.Order) { o.Expires = time.Now().Add(-time.Minute).UTC() })},
		{"unknown kind", command.UnknownKind, signedCommand("d", "other", nil)},
		{"unknown field", command.Malformed, signedCommand("e", "once", func(o *command.Order) { o.Payload = json.RawMessage(`{"words":1}`) })},
		{"id is a path", command.Malformed, signedCommand("../x", "once", nil)},
		{"refused by configuration", command.Refused, signedCommand("f", "refused", nil)},
		{"invalid JSON", command.Malformed, []byte(`{`)},
	} {
		if err := r.Take(t.Context(), c.name, c.body); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if got := responses.nextResponse(); got.ID != c.name || got.State != command.StateFailed || got.Reason != c.reason || got.Message == "" {
			t.Errorf("%s: response = %+v, want a failure with reason %s", c.name, got, c.reason)
		}
	}
	r.Wait()
	if done.Load() != 0 {
		t.Errorf("%d commands ran, want 0", done.Load())
	}
}

func TestRunnerDeduplicatesRedeliveries(t *testing.T) {
	t.Parallel()
	responses, done, dir := newResponseRecorder(t), atomic.Int32{}, t.TempDir()
	do := func(context.Context, command.Order) (any, error) { return done.Add(1), nil }
	body := signedCommand("one", "once", nil)
	for restarts := range 2 {
		r, err := openRunner(dir, do, responses.recordResponse)
		if err != nil {
			t.Fatal(err)
		}
		r.Resume(t.Context())
		for range 2 {
			if err := r.Take(t.Context(), "one", body); err != nil {
				t.Fatal(err)
			}
			if got := responses.nextResponse(); got.State != command.StateSucceeded {
				t.Errorf("after %d restarts, response = %+v, want success", restarts, got)
			}
			r.Wait()
		}
	}
	if done.Load() != 1 {
		t.Errorf("the command ran %d times, want 1", done.Load())
	}
}

func TestResumeRerunsOnlyRetrySafeCommands(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "journal")
	host := testenv.Child(t, "host", dir)
	out, err := host.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := host.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for range 2 {
		if !lines.Scan() {
			t.Fatal("the child did not start both commands")
		}
	}
	_ = host.Process.Kill()
	_ = host.Wait()

	responses, done := newResponseRecorder(t), make(chan string, 2)
	r, err := openRunner(dir, func(_ context.Context, o command.Order) (any, error) { done <- o.ID; return nil, nil }, responses.recordResponse)
	if err != nil {
		t.Fatal(err)
	}
	r.Resume(t.Context())
	got := map[string]command.Answer{}
	for range 2 {
		a := responses.nextResponse()
		got[a.ID] = a
	}
	r.Wait()
	if a := got["again"]; a.State != command.StateSucceeded {
		t.Errorf("retry-safe command: response = %+v, want success", a)
	}
	if a := got["once"]; a.State != command.StateFailed || a.Reason != command.Interrupted {
		t.Errorf("other command: response = %+v, want interrupted", a)
	}
	if len(done) != 1 || <-done != "again" {
		t.Error("want exactly the retry-safe command to run again")
	}
}

func TestJournalFailureAllowsOnlyRetrySafeCommands(t *testing.T) {
	t.Parallel()
	responses, dir := newResponseRecorder(t), filepath.Join(t.TempDir(), "journal")
	r, err := openRunner(dir, func(_ context.Context, o command.Order) (any, error) { return o.ID, nil }, responses.recordResponse)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := r.Take(t.Context(), "once", signedCommand("once", "once", nil)); err == nil {
		t.Error("Take accepted a command that is unsafe to retry, want an error")
	}
	if err := r.Take(t.Context(), "again", signedCommand("again", "again", nil)); err != nil {
		t.Fatal(err)
	}
	if got := responses.nextResponse(); got.ID != "again" || got.State != command.StateSucceeded || string(got.Result) != `"again"` {
		t.Errorf("retry-safe command: response = %+v, want success", got)
	}
	r.Wait()
}

func TestFullLaneDoesNotBlockOtherLanes(t *testing.T) {
	t.Parallel()
	responses := newResponseRecorder(t)
	unblock := make(chan struct{})
	r, err := openRunnerWithHandlers(t.TempDir(), responses.recordResponse,
		commands.Handler{
			Kind: newControlCommandKind("bulk", func(k *command.Kind) { k.Lane = command.LaneBulk }),
			Do:   func(context.Context, command.Order) (any, error) { <-unblock; return nil, nil },
		},
		commands.Handler{Kind: newControlCommandKind("control", nil), Do: func(context.Context, command.Order) (any, error) { return nil, nil }})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 50 {
		if err := r.Take(t.Context(), "", signedCommand(fmt.Sprint("bulk", i), "bulk", nil)); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Take(t.Context(), "", signedCommand("control", "control", nil)); err != nil {
		t.Fatal(err)
	}
	if got := responses.nextResponse(); got.ID != "control" {
		t.Errorf("first response id = %s, want control", got.ID)
	}
	close(unblock)
	r.Wait()
}

// expectRefusal delivers a command, fails the test if it runs, and returns the response.
func expectRefusal(t *testing.T, kind command.Kind, body []byte) command.Answer {
	t.Helper()
	responses := newResponseRecorder(t)
	r, err := openRunnerWithHandlers(t.TempDir(), responses.recordResponse, commands.Handler{Kind: kind, Do: func(context.Context, command.Order) (any, error) {
		t.Error("the handler ran, want a refusal")
		return nil, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Take(t.Context(), "c", body); err != nil {
		t.Fatal(err)
	}
	r.Wait()
	return responses.nextResponse()
}

func TestRunnerRejectsUnsignedDestructiveCommand(t *testing.T) {
	t.Parallel()
	var o command.Order
	if err := json.Unmarshal(signedCommand("c", "wipe", nil), &o); err != nil {
		t.Fatal(err)
	}
	o.Signature = nil
	unsigned, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	if a := expectRefusal(t, newControlCommandKind("wipe", func(k *command.Kind) { k.Destructive = true }), unsigned); a.Reason != command.WrongSignature {
		t.Errorf("response = %+v, want reason %s", a, command.WrongSignature)
	}
}

func TestRunnerRejectsCommandForOtherRole(t *testing.T) {
	t.Parallel()
	kind := newControlCommandKind("boot", func(k *command.Kind) { k.Roles = []string{"site"} })
	if a := expectRefusal(t, kind, signedCommand("c", "boot", nil)); a.Reason != command.OtherRole || !strings.Contains(a.Message, "role site") {
		t.Errorf("response = %+v, want reason %s and the required role", a, command.OtherRole)
	}
}

func TestRunnerRejectsMalformedPayload(t *testing.T) {
	t.Parallel()
	for _, wrong := range []string{`{"word":"w","more":1}`, `{"word":1}`, `{"Word":"w"}`, `["w"]`} {
		body := signedCommand("c", "once", func(o *command.Order) { o.Payload = json.RawMessage(wrong) })
		if a := expectRefusal(t, newControlCommandKind("once", nil), body); a.Reason != command.Malformed {
			t.Errorf("payload %s: response = %+v, want reason %s", wrong, a, command.Malformed)
		}
	}
}

// A command that makes mesh-host exit gets its result from the restarted mesh-host process.
func TestSelfTerminatingCommandCompletesAfterRestart(t *testing.T) {
	t.Parallel()
	for _, found := range []string{"expected", "another"} {
		dir, responses := t.TempDir(), newResponseRecorder(t)
		ctx, end := context.WithCancel(t.Context())
		handler := commands.Handler{
			Kind:  newControlCommandKind("upgrade", func(k *command.Kind) { k.SelfTerminating = true }),
			Do:    func(context.Context, command.Order) (any, error) { return "expected", nil },
			Leave: func(context.Context) error { end(); return nil },
			Back: func(_ context.Context, begun json.RawMessage) (any, error) {
				if string(begun) != `"`+found+`"` {
					return found, command.Refuse(command.Failed, "%s runs", found)
				}
				return found, nil
			},
		}
		r, err := openRunnerWithHandlers(dir, responses.recordResponse, handler)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Take(ctx, "c", signedCommand("c", "upgrade", nil)); err != nil {
			t.Fatal(err)
		}
		<-ctx.Done()
		r.Wait()
		if len(responses.responses) != 0 {
			t.Fatalf("response before the restart = %+v, want none", <-responses.responses)
		}
		if r, err = openRunnerWithHandlers(dir, responses.recordResponse, handler); err != nil {
			t.Fatal(err)
		}
		r.Resume(t.Context())
		want := map[string]string{"expected": command.StateSucceeded, "another": command.StateFailed}[found]
		if a := responses.nextResponse(); a.State != want || string(a.Result) != `"`+found+`"` {
			t.Errorf("response = %+v, want state %s and result %q", a, want, found)
		}
		r.Wait()
	}
}

func TestStreamsOpenWhileLongCommandsRun(t *testing.T) {
	t.Parallel()
	responses := newResponseRecorder(t)
	unblock := make(chan struct{})
	var handlers []commands.Handler
	add := func(do func(context.Context, command.Order) (any, error), kinds ...command.Kind) {
		for _, kind := range kinds {
			handlers = append(handlers, commands.Handler{Kind: newControlCommandKind(kind.Name, func(k *command.Kind) { k.Lane = kind.Lane }), Do: do})
		}
	}
	const workers = 4
	long, streams := []command.Kind{command.Exec, command.Restart, command.Collect}, []command.Kind{command.TunnelExec, command.TunnelForward}
	started := make(chan struct{}, workers*len(long))
	add(func(context.Context, command.Order) (any, error) { started <- struct{}{}; <-unblock; return nil, nil }, long...)
	add(func(context.Context, command.Order) (any, error) { return nil, nil }, streams...)
	r, err := openRunnerWithHandlers(t.TempDir(), responses.recordResponse, handlers...)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Wait()
	defer close(unblock)
	take := func(id string, kind command.Kind) {
		if err := r.Take(t.Context(), "", signedCommand(id, kind.Name, nil)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range cap(started) {
		take(fmt.Sprint("long", i), long[i%len(long)])
		select {
		case <-started:
		case <-time.After(time.Minute):
			t.Fatalf("long command %d did not start", i)
		}
	}
	for i, kind := range streams {
		id := fmt.Sprint("stream", i)
		take(id, kind)
		if got := responses.nextResponse(); got.ID != id || got.Reason != "" {
			t.Errorf("%s: response = %+v, want success of %s", kind.Name, got, id)
		}
	}
}
