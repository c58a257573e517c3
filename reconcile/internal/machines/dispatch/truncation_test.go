package dispatch

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestTruncatedExecFails(t *testing.T) {
	t.Parallel()
	for result, want := range map[string]string{
		`{"exitCode":0}`:            command.StateSucceeded,
		`{"exitCode":0,"cut":true}`: command.StateFailed,
		`{"exitCode":3,"cut":true}`: command.StateSucceeded, // truncated output need not be marked as failed here: exit code 3 already fails the CLI
	} {
		c := api.Command{Kind: command.Exec.Name, State: command.StateSucceeded, Result: []byte(result)}
		if markFailedIfOutputTruncated(&c); c.State != want {
			t.Errorf("%s: state = %s, want %s", result, c.State, want)
		}
	}
}
