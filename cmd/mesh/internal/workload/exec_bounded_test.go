package workload

import (
	"errors"
	"io"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestExecNeverExitsZeroWithLostOutput(t *testing.T) {
	t.Parallel()
	for _, output := range []string{"text", "json"} {
		for result, want := range map[string]int{`{"exitCode":0,"cut":true}`: cli.ExitFailed, `{"exitCode":42,"cut":true}`: 42, "": cli.ExitFailed} {
			a := &cli.App{Stdout: io.Discard, Stderr: io.Discard}
			a.Output = output
			err := printExecResult(a, api.Command{State: command.StateSucceeded, Result: []byte(result)})
			if got := (*cli.ExitError)(nil); !errors.As(err, &got) || got.Code != want {
				t.Errorf("%s as %s: error = %v, want exit code %d", result, output, err, want)
			}
		}
	}
}
