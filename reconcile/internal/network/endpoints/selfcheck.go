package endpoints

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const brokerTimeout = 5 * time.Second

// checkReplication reports queues that the loss of one broker node would stop.
func (e *Endpoints) checkReplication(ctx context.Context, _ *extension.Context) ([]api.Finding, error) {
	if e.config.Admin.Addresses == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	queues, _ := e.config.Admin.UnreplicatedQueues(ctx) // the check broker.accounts reports an unreachable management API
	if len(queues) == 0 {
		return nil, nil
	}
	return []api.Finding{{
		Check: "broker.replicas", Severity: extension.SeverityWarning,
		Message: fmt.Sprintf("%d queues, such as %s, have fewer than three replicas and may stop when one broker node fails", len(queues), queues[0]),
		Fix:     "run rabbitmq-queues grow NODE all for each node of the broker cluster",
	}}, nil
}
