package dispatch

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestOnlyAnUnparsedLogRequestAsksForAnUpgrade(t *testing.T) {
	for _, test := range []struct {
		kind, reason string
		want         bool
	}{{command.Logs.Name, command.Malformed, true}, {command.Logs.Name, command.Refused, false}, {command.Exec.Name, command.Malformed, false}} {
		cmd := api.Command{Node: "n1", Kind: test.kind, Reason: test.reason, Message: "from the host"}
		explainUnsupportedLogRequest(&cmd)
		if got := strings.Contains(cmd.Message, "mesh assign host --node n1 --latest && mesh deploy host --no-build"); got != test.want {
			t.Errorf("%s failed with %s: message = %q, want an upgrade hint: %v", test.kind, test.reason, cmd.Message, test.want)
		}
	}
}
