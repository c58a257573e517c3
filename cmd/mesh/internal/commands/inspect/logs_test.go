package inspect

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestOnlyUnreachableRemain(t *testing.T) {
	t.Parallel()
	done, sent := logResponse("n1", ""), api.Command{State: command.StateSent}
	for _, test := range []struct {
		name     string
		commands []api.Command
		waited   time.Duration
		want     bool
	}{
		{"a host that may still accept", []api.Command{done, sent}, time.Second, false},
		{"a machine that lost power", []api.Command{done, sent}, workload.AcceptTimeout, true},
		{"a slow read", []api.Command{done, {State: command.StateAccepted}}, time.Minute, false},
		{"no response yet", []api.Command{sent}, time.Minute, false},
	} {
		if got := onlyUnreachableRemain(test.commands, test.waited); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
