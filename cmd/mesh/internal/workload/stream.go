package workload

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// OpenStream opens a stream to a node. It waits at most until ctx is done, but the stream outlives ctx.
func OpenStream[In any](ctx context.Context, a *cli.App, client *apiclient.Client, call api.Call[In, api.None], in In) (*stream.Session, error) {
	conn, err := client.Upgrade(ctx, call.Path(), in)
	if err != nil {
		return nil, err
	}
	session, err := stream.Open(ctx, conn, func(note string) {
		a.PrintError("waiting for "+note, "mesh node ls shows its last heartbeat")
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, &cli.ExitError{
			Code: cli.ExitTimeout, Message: "timed out waiting for the node to connect; nothing was started",
			Hints: []string{"mesh node ls shows each node's last heartbeat"},
		}
	}
	return session, err
}

// isStreamUnavailable reports whether a stream did not open because the host has none, or cannot reach the controller.
func isStreamUnavailable(err error) bool {
	reason := stream.ReasonOf(err)
	return api.HasCode(err, api.CodeUnsupported) || reason == command.UnknownKind || reason == command.ControllerUnreachable
}

// StreamError gives a stream's failure its exit code.
func StreamError(err error) error {
	var failure *stream.Error
	if !errors.As(err, &failure) {
		return err
	}
	exit := &cli.ExitError{Code: cli.ExitFailed, Message: failure.Message}
	switch failure.Reason {
	case command.TimedOut, command.Expired:
		exit.Code = cli.ExitTimeout
	case command.Interrupted:
		exit.Code, exit.Message = cli.ExitUnreachable, "the stream broke: "+failure.Message
	case command.ControllerUnreachable:
		exit.Code, exit.Hints = cli.ExitUnreachable, []string{"streams require that the node can connect to the controller's API port"}
	}
	return exit
}
