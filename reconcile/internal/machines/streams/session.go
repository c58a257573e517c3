package streams

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// maxUnverified is how long a stream stays open while its permission cannot be checked, as in a database outage.
	maxUnverified = time.Minute
	// recordTimeout limits the transaction that records a stream's end.
	recordTimeout = 10 * time.Second
	// forever is the timeout of a context that only the controller's shutdown ends.
	forever = 100 * 365 * 24 * time.Hour
)

var errShutdown = stream.Errorf(command.Interrupted, "the controller is shutting down")

// session is one stream, such as that of a `mesh exec`.
type session struct {
	operator string
	ticket   string
	redeemed bool // guarded by Streams.mu
	// authenticate repeats the authentication of the client's request.
	authenticate func(context.Context) (extension.Caller, error)
	hostConn     chan net.Conn // passes the host's connection to the stream
	done         chan struct{} // closed when the stream no longer receives from hostConn

	// The API method sets the remaining fields.
	request
	id       string // of the command to the host
	hostWait time.Duration
	// prepare, if not nil, runs once the client is connected, and must call [Streams.callHost] unless it fails.
	prepare func(context.Context, *stream.Relay) error
}

// streamKey is the context key of the stream that an API call opens.
type streamKey struct{}

// authorize invokes the API method at path, which opens a stream. Unless it fails, the caller must call [Streams.finish].
func (t *Streams) authorize(
	ctx context.Context, host *extension.Host, caller extension.Caller, path string, body []byte, authenticate func(context.Context) (extension.Caller, error),
) (*session, error) {
	s := &session{operator: caller.Name, ticket: rand.Text(), hostConn: make(chan net.Conn), done: make(chan struct{}), authenticate: authenticate}
	if _, err := host.Invoke(context.WithValue(ctx, streamKey{}, s), caller, methodOf(path), body); err != nil {
		t.finish(s)
		return nil, err
	}
	return s, nil
}

func (t *Streams) finish(s *session) {
	close(s.done)
	t.release(s)
}

// relay runs a stream until it ends, and closes client.
func (t *Streams) relay(ctx context.Context, host *extension.Host, s *session, client net.Conn) {
	started := time.Now()
	ctx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	running, release := t.host.Linger(ctx, forever)
	defer release()
	context.AfterFunc(running, func() { end(errShutdown) })
	relay, ctx := stream.NewRelay(ctx, client)

	if s.prepare != nil {
		if err := s.prepare(ctx, relay); err != nil {
			relay.Close(cmp.Or(context.Cause(ctx), err))
			return
		}
	}
	var watching sync.WaitGroup
	watching.Go(func() { end(t.recheck(ctx, s)) })
	if database := s.grant.Database; database != nil && database.Operation == command.DatabaseConnect {
		watching.Go(func() { end(t.awaitHold(ctx, database.Module)) })
	}
	waitCtx, stopWaiting := context.WithCancel(ctx)
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		if err := followCommand(waitCtx, host, s, relay); waitCtx.Err() == nil {
			end(err)
		}
	}()
	var hostConn net.Conn
	select {
	case hostConn = <-s.hostConn:
	case <-ctx.Done():
	}
	stopWaiting()
	<-waited

	traffic, cause := stream.Traffic{}, context.Cause(ctx)
	if hostConn != nil {
		traffic, cause = relay.Join(hostConn)
	}
	watching.Go(func() { t.recordEnd(ctx, s, hostConn != nil, traffic, time.Since(started), cause) })
	relay.Close(cause)
	watching.Wait()
}

// followCommand reports the command's delays to the client, and returns why the host will not connect. If the host
// does connect, the caller cancels ctx.
func followCommand(ctx context.Context, host *extension.Host, s *session, relay *stream.Relay) error {
	ctx, cancel := context.WithTimeout(ctx, s.hostWait+s.kind.Timeout)
	defer cancel()
	for in := (api.CommandWatchIn{IDs: []string{s.id}}); ctx.Err() == nil; {
		out, err := api.CommandWatch.Do(ctx, inProcess{host, s.operator}, in)
		if err != nil || len(out.Commands) == 0 {
			backoff.Sleep(ctx, time.Second) // the database may come back, and the host may connect regardless
			continue
		}
		switch c := out.Commands[0]; {
		case c.Ended && c.State != command.StateSucceeded:
			return stream.Errorf(cmp.Or(c.Reason, command.Failed), "%s: %s", c.Node, cmp.Or(c.Message, c.State))
		case c.Note != "" && out.Known != in.Known:
			if err := relay.ReportWaiting(c.Node + ": " + c.Note); err != nil {
				return stream.ErrClientClosed
			}
		}
		in.Known = out.Known
	}
	return stream.Errorf(command.Expired, "%s did not connect to the controller in time", s.node)
}

// inProcess calls API methods that an operator may call for their own requests.
type inProcess struct {
	host     *extension.Host
	operator string
}

func (p inProcess) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := p.host.Invoke(ctx, extension.Caller{Name: p.operator}, methodOf(path), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// recheck repeats a stream's authentication and authorisation until ctx is done, and returns why the stream must end.
func (t *Streams) recheck(ctx context.Context, s *session) error {
	for deadline := time.Now().Add(maxUnverified); backoff.Sleep(ctx, min(t.config.RecheckInterval, time.Until(deadline))); {
		started := time.Now()
		checkCtx, cancel := context.WithDeadline(ctx, deadline)
		caller, err := s.authenticate(checkCtx)
		if err == nil {
			err = t.host.IAM.Decide(checkCtx, caller, s.action, s.subject())
		}
		if err == nil && s.grant.Past != nil {
			err = t.host.IAM.Decide(checkCtx, caller, api.BackupRestore.Action, s.subject())
		}
		if err == nil && s.kind.Name == command.TunnelSSH.Name {
			err = checkSSHAccess(checkCtx, t.host.Store, s.node)
		}
		cancel()
		denied := (*api.Error)(nil)
		switch {
		case err == nil:
			deadline = started.Add(maxUnverified)
		case errors.As(err, &denied) && (denied.Code == api.CodeUnauthenticated || denied.Code == api.CodeForbidden):
			return stream.Errorf(command.Refused, "access was revoked: %s", denied.Message)
		case !time.Now().Before(deadline):
			t.host.Log.Error("failed to check a stream's permission; closing it", "stream", s.id, "error", err)
			return stream.Errorf(command.Interrupted, "the controller could not check the stream's permission for %s", maxUnverified)
		}
	}
	return context.Cause(ctx)
}

// recordEnd publishes the event that ends a stream, and withdraws the command of a host that never connected.
func (t *Streams) recordEnd(ctx context.Context, s *session, connected bool, traffic stream.Traffic, duration time.Duration, cause error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	details := map[string]any{
		"kind": s.kind.Name, "seconds": duration.Round(time.Millisecond).Seconds(),
		"bytesToNode": traffic.ToHost, "bytesFromNode": traffic.ToClient, "cause": cause.Error(),
	}
	err := t.host.Transact(ctx, func(tx pgx.Tx) error {
		if !connected {
			if err := t.host.Commands.Cancel(ctx, tx, s.id); err != nil {
				return err
			}
		}
		return s.publishEvent(ctx, t.host.Events, tx, "stream.closed", details)
	})
	if err != nil {
		t.host.Log.Error("failed to record the end of a stream", "stream", s.id, "details", details, "error", err)
	}
}
