package streams

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func assertStreamError(t *testing.T, err error, reason, message string) {
	t.Helper()
	if stream.ReasonOf(err) != reason || fmt.Sprint(err) != message {
		t.Errorf("error = %v with reason %s, want %s with reason %s", err, stream.ReasonOf(err), message, reason)
	}
}

func TestTargetPreservesTheReasonOfAFailedLookup(t *testing.T) {
	for reason, failure := range map[string]error{
		command.NotRunning: fmt.Errorf("find app/web: %w", command.Refuse(command.NotRunning, "it has exited")),
		command.Failed:     errors.New("the engine is down"),
	} {
		s := New(t.Context(), Config{RunningContainer: func(context.Context, string) (engine.Container, error) {
			return engine.Container{}, failure
		}})
		_, err := s.newTarget(command.TunnelExec.Name, command.TunnelGrant{}).Exec(t.Context(), stream.Stdio{})
		assertStreamError(t, err, reason, failure.Error())
		_, err = s.newTarget(command.TunnelForward.Name, command.TunnelGrant{}).Dial(t.Context(), 80)
		assertStreamError(t, err, reason, failure.Error())
	}
}

func TestTargetPreservesTheReasonOfAFailedDial(t *testing.T) {
	s := New(t.Context(), Config{ServicePID: func(string) int { return os.Getpid() }})
	target := s.newTarget(command.TunnelForward.Name, command.TunnelGrant{Service: true, Resource: "app/daemon"})
	_, err := target.Dial(t.Context(), 0) // no socket can listen on this port
	assertStreamError(t, err, command.Refused, "no process of app/daemon listens on port 0")
}
