package commands

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/command"
)

// workers is the maximum number of concurrent commands in each lane (group of command kinds).
const workers = 4

// acceptedResponseDelay is how long a command runs before an "accepted" response is sent. Most commands
// finish sooner and send only their result.
const acceptedResponseDelay = time.Second

// Handler runs commands of one kind. The value that Do returns becomes the response's result.
type Handler struct {
	Kind command.Kind
	Do   func(ctx context.Context, order command.Order) (any, error)
	// RefusedWith optionally names another kind. A node that refuses that kind also refuses this one.
	RefusedWith string
	// Relays is set if Do passes the command on to an agent with another role.
	Relays bool
	// Leave and Back implement commands that restart mesh-host. Such a command has three steps. First, Do
	// returns state to save to disk, and changes nothing. Next, Leave stops the process. Finally, the new
	// process calls Back with the saved state and sends the result as the command's response.
	Leave func(ctx context.Context) error
	Back  func(ctx context.Context, begun json.RawMessage) (any, error)
}

// Config configures a [Runner].
type Config struct {
	Dir      string // journal directory
	Node     string
	Key      ed25519.PublicKey // public key that verifies the controller's signatures on declarations and commands
	Epoch    func() int64      // returns the epoch of the newest declaration
	Handlers []Handler
	Refuse   []string // command kinds that this node rejects
	Settings string   // path of the file that sets Refuse, for error messages
	// Say publishes a response and waits for the broker's confirmation.
	Say func(ctx context.Context, answer command.Answer) error
	Log *slog.Logger
}

// Runner verifies the commands that the controller sends to a node, records them in a journal on disk and
// runs them.
type Runner struct {
	config   Config
	journal  *journal
	handlers map[string]Handler
	lanes    map[string]chan struct{} // semaphores that limit concurrent commands; related kinds of command share one "lane"
	running  sync.WaitGroup
}

// Open loads the journal and returns a Runner. Call [Runner.Resume] to continue unfinished commands.
func Open(config Config) (*Runner, error) {
	r := &Runner{config: config, handlers: map[string]Handler{}, lanes: map[string]chan struct{}{}}
	for _, handler := range config.Handlers {
		r.handlers[handler.Kind.Name] = handler
	}
	for _, lane := range command.Lanes {
		r.lanes[lane] = make(chan struct{}, workers)
	}
	delete(r.lanes, command.LaneBackup) // its handlers limit themselves, by the payload
	var err error
	r.journal, err = openCommandJournal(config.Dir, config.Log)
	return r, err
}

// Journal returns all journal entries, without payloads, signatures and results.
func (r *Runner) Journal() []Entry {
	entries := r.journal.listEntries()
	for i, e := range entries {
		entries[i].Order.Payload, entries[i].Order.Signature = nil, nil
		if e.Answer != nil {
			bare := *e.Answer
			bare.Result = nil
			entries[i].Answer = &bare
		}
	}
	return entries
}

// Resume continues the commands that the previous host process left unfinished. As with [Runner.Take], they
// run in the background until ctx is done, and [Runner.Wait] waits for them.
func (r *Runner) Resume(ctx context.Context) {
	for _, e := range r.journal.listEntries() {
		kind := r.handlers[e.Order.Kind].Kind
		switch {
		case e.Told:
		case e.Answer != nil:
			r.running.Go(func() { r.deliverResult(ctx, e) })
		case kind.RetrySafe, kind.SelfTerminating && e.Begun != nil:
			r.startCommand(ctx, e)
		default:
			r.running.Go(func() {
				r.finishCommand(ctx, e, nil, command.Refuse(command.Interrupted,
					"the host stopped while running this command; it may or may not have taken effect"))
			})
		}
	}
}

// Wait blocks until all background work has finished.
func (r *Runner) Wait() { r.running.Wait() }

// Take verifies a command from the controller, writes it to the journal and starts it. If Take rejects the
// command, it sends a failure response. id is the broker message's correlation ID.
//
// If the journal cannot be written, a command that is safe to retry still runs. For any other command, Take
// returns an error, and the broker must redeliver the message.
func (r *Runner) Take(ctx context.Context, id string, body []byte) error {
	order, refusal := command.Verifier{Node: r.config.Node, Key: r.config.Key, Epoch: r.config.Epoch()}.Verify(body)
	if refusal == nil {
		if known, ok := r.journal.get(order.ID); ok {
			if known.Told { // the command arrived again although it was answered; the response may have been lost, so resend it
				r.running.Go(func() { r.deliverResult(ctx, known) })
			}
			return nil
		}
		refusal = r.validateCommand(order)
	}
	if refusal != nil {
		r.config.Log.Error("command refused", "command", id, "kind", order.Kind, "error", refusal)
		r.running.Go(func() { r.sendWithRetry(ctx, failureResponse(id, refusal)) })
		return nil //nolint:nilerr // the response reports the refusal
	}
	e := Entry{Order: order, Accepted: clock.Now().UTC()}
	if err := r.journal.put(e); err != nil {
		if !r.handlers[order.Kind].Kind.RetrySafe {
			return err
		}
		// Run the command anyway: logs and support bundles must work on a full disk, when they are needed
		// most.
		r.config.Log.Warn("failed to journal command; running it anyway", "command", order.ID, "error", err)
	}
	r.config.Log.Info("command accepted", "command", order.ID, "kind", order.Kind, "by", order.By)
	r.startCommand(ctx, e)
	return nil
}

func (r *Runner) validateCommand(order command.Order) error {
	handler, known := r.handlers[order.Kind]
	switch {
	case !idPattern.MatchString(order.ID):
		return command.Refuse(command.Malformed, "invalid command id %q", order.ID)
	case !known:
		return command.Refuse(command.UnknownKind, "this host does not support command %s; a newer version may", order.Kind)
	case !handler.Kind.For(command.RoleNode) && !handler.Relays:
		return command.Refuse(command.OtherRole,
			"command %s requires an agent with role %s, but this agent is mesh-host", order.Kind, strings.Join(handler.Kind.Roles, " or "))
	}
	for _, kind := range []string{order.Kind, handler.RefusedWith} {
		if kind != "" && slices.Contains(r.config.Refuse, kind) {
			return command.Refuse(command.Refused, `%s refuses %s: it is listed under "refuse" in %s on that node`, r.config.Node, kind, r.config.Settings)
		}
	}
	if err := handler.Kind.Check(order.Payload); err != nil {
		return command.Refuse(command.Malformed, "invalid payload for command %s: %v", order.Kind, err)
	}
	return order.Due(clock.Now())
}

// startCommand runs a command in the background as soon as the concurrency limit for its kind allows.
func (r *Runner) startCommand(ctx context.Context, e Entry) {
	handler := r.handlers[e.Order.Kind]
	done := make(chan struct{})
	r.running.Go(func() {
		select {
		case <-ctx.Done():
		case <-done:
		case <-time.After(acceptedResponseDelay):
			r.sendWithRetry(ctx, command.Answer{ID: e.Order.ID, State: command.StateAccepted})
		}
	})
	r.running.Go(func() {
		result, err := r.runWithLimits(ctx, handler, e)
		close(done)
		if err == nil && handler.Kind.SelfTerminating && e.Begun == nil {
			if err = r.saveCommandStateAndStopHost(ctx, handler, e, result); err == nil {
				return
			}
			result = nil
		}
		if err != nil && ctx.Err() != nil {
			return // the host is shutting down; Resume handles the command after the restart
		}
		r.finishCommand(ctx, e, result, err)
	})
}

// saveCommandStateAndStopHost journals the state of a command that restarts the host, then stops the host. The next host
// process completes the command.
func (r *Runner) saveCommandStateAndStopHost(ctx context.Context, handler Handler, e Entry, resumeState any) (err error) {
	if e.Begun, err = json.Marshal(resumeState); err != nil {
		return err
	}
	if err := r.journal.put(e); err != nil {
		return err
	}
	// This command restarts the host. Send the "accepted" response first, so that the controller does not
	// time out during the restart.
	if !r.sendWithRetry(ctx, command.Answer{ID: e.Order.ID, State: command.StateAccepted}) {
		return nil // the host is already shutting down
	}
	return handler.Leave(ctx)
}

// runWithLimits runs a command's handler within the timeout and the concurrency limit for its kind.
func (r *Runner) runWithLimits(ctx context.Context, handler Handler, e Entry) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, handler.Kind.Timeout)
	defer cancel()
	if lane := r.lanes[handler.Kind.Lane]; lane != nil {
		select {
		case lane <- struct{}{}:
			defer func() { <-lane }()
		case <-ctx.Done():
			return nil, command.Refuse(command.TimedOut, "command not started: timed out after %s waiting for other commands", handler.Kind.Timeout)
		}
	}
	result, err := callHandler(ctx, handler, e)
	if err != nil && ctx.Err() != nil {
		err = command.Refuse(command.TimedOut, "command timed out after %s", handler.Kind.Timeout)
	}
	return result, err
}

// callHandler calls a command's handler and converts a panic into an error.
func callHandler(ctx context.Context, handler Handler, e Entry) (result any, err error) {
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if e.Begun != nil {
		return handler.Back(ctx, e.Begun)
	}
	return handler.Do(ctx, e.Order)
}

// finishCommand journals a command's result and sends the response.
func (r *Runner) finishCommand(ctx context.Context, e Entry, result any, err error) {
	answer := command.Answer{ID: e.Order.ID, State: command.StateSucceeded}
	if result != nil {
		text, encodeErr := json.Marshal(result)
		answer.Result, err = text, errors.Join(err, encodeErr)
	}
	if err != nil {
		r.config.Log.Warn("command failed", "command", e.Order.ID, "kind", e.Order.Kind, "error", err)
		result := answer.Result
		answer = failureResponse(e.Order.ID, err)
		answer.Result = result
	}
	e.Answer, e.Ended, e.Order.Payload = &answer, clock.Now().UTC(), json.RawMessage("null")
	if err := r.journal.put(e); err != nil {
		r.config.Log.Error("failed to save the command's result to the journal", "command", e.Order.ID, "error", err)
	}
	r.deliverResult(ctx, e)
}

func failureResponse(id string, err error) command.Answer {
	return command.Answer{ID: id, State: command.StateFailed, Reason: command.ReasonOf(err), Message: err.Error()}
}

// deliverResult sends a command's final response to the controller. It then marks the command's journal entry
// as sent, and removes the result payload from that entry.
func (r *Runner) deliverResult(ctx context.Context, e Entry) {
	if !r.sendWithRetry(ctx, *e.Answer) || e.Told {
		return
	}
	bare := *e.Answer
	bare.Result = nil
	e.Answer, e.Told = &bare, true
	if err := r.journal.put(e); err != nil {
		r.config.Log.Error("failed to mark the command's response as sent in the journal", "command", e.Order.ID, "error", err)
	}
}

// sendWithRetry sends a response until the broker confirms it. It returns false if ctx is done first.
func (r *Runner) sendWithRetry(ctx context.Context, answer command.Answer) bool {
	return backoff.Retry(ctx, backoff.Policy{
		Delay: time.Second,
		OnRetry: func(err error, _ time.Duration) {
			r.config.Log.Debug("failed to send command response", "command", answer.ID, "error", err)
		},
	}, func() error { return r.config.Say(ctx, answer) }) == nil
}
