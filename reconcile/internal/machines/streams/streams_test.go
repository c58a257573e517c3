package streams

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestAdmitLimitsOperatorAndController(t *testing.T) {
	tunnels := New(Config{})
	var last *session
	for i := range maxStreams {
		last = &session{operator: fmt.Sprint("operator", i/maxStreamsPerOperator)}
		if err := errors.Join(tunnels.admit(last), tunnels.admit(last)); err != nil {
			t.Fatalf("admit stream %d twice: %v", i, err)
		}
	}
	for operator, want := range map[string]string{"operator0": "operator0 already has 32", "new": "the controller already has 256"} {
		if err := tunnels.admit(&session{operator: operator}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("admit a stream of %s: error = %v, want %q", operator, err, want)
		}
	}
	tunnels.release(last)
	if err := tunnels.admit(&session{operator: last.operator}); err != nil {
		t.Errorf("admit after a release: %v", err)
	}
}

func TestTicketIsValidOnceAndOnlyWhileItsStreamIsOpen(t *testing.T) {
	tunnels := New(Config{})
	open, closed := &session{ticket: "open"}, &session{ticket: "closed"}
	if err := errors.Join(tunnels.admit(open), tunnels.admit(closed)); err != nil {
		t.Fatal(err)
	}
	tunnels.release(closed)
	for i, c := range []struct {
		ticket string
		want   *session
	}{{"", nil}, {"other", nil}, {"closed", nil}, {"open", open}, {"open", nil}} {
		if got := tunnels.redeem(c.ticket); got != c.want {
			t.Errorf("attempt %d: redeem(%q) = %v, want %v", i, c.ticket, got, c.want)
		}
	}
}

type allowAll struct{ extension.IAM }

func (allowAll) Decide(context.Context, extension.Caller, string, ...extension.Resource) error {
	return nil
}

func TestRecheckEndsStreamWithinAMinute(t *testing.T) {
	for name, c := range map[string]struct {
		fault    func(context.Context) error
		reason   string
		message  string
		earliest time.Duration
	}{
		"token is replaced": {
			func(context.Context) error { return &api.Error{Code: api.CodeUnauthenticated} },
			"Refused", "access was revoked", 0,
		},
		"database is down": {
			func(context.Context) error { return errors.New("connection refused") },
			"Interrupted", "could not check", 30 * time.Second,
		},
		"database hangs": {
			func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			"Interrupted", "could not check", 30 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tunnels := New(Config{})
				tunnels.host = &extension.Context{IAM: allowAll{}, Log: slog.New(slog.DiscardHandler)}
				faultAt := time.Now().Add(time.Hour + time.Second)
				err := tunnels.recheck(t.Context(), &session{authenticate: func(ctx context.Context) (extension.Caller, error) {
					if time.Now().Before(faultAt) {
						return extension.Caller{}, nil
					}
					return extension.Caller{}, c.fault(ctx)
				}})
				if after := time.Since(faultAt); !strings.Contains(err.Error(), c.message) || after < c.earliest || after > time.Minute {
					t.Errorf("ended %s after the fault with %q, want %q after %s to 1m", after, err, c.message, c.earliest)
				}
				if got := stream.ReasonOf(err); got != c.reason {
					t.Errorf("reason = %s, want %s", got, c.reason)
				}
			})
		})
	}
}

func TestValidationRejectsBadInput(t *testing.T) {
	sh := []string{"sh"}
	for want, err := range map[string]error{
		"no command":       validateExec(api.TunnelExecIn{Command: []string{""}}),
		"exceeds 1024 KiB": validateExec(api.TunnelExecIn{Command: []string{strings.Repeat("x", maxCommandBytes+1)}}),
		"check $TERM":      validateExec(api.TunnelExecIn{Command: sh, Terminal: "xterm\nPATH=/"}),
		"seconds must":     validateExec(api.TunnelExecIn{Command: sh, Seconds: -1}),
		"got 0":            validateForward(api.TunnelForwardIn{}),
		"got 65":           validateForward(api.TunnelForwardIn{Ports: make([]int, maxPorts+1)}),
		"port 65616":       validateForward(api.TunnelForwardIn{Ports: []int{80, 65616}}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
