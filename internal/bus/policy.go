package bus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// unlimitedDeliveries replaces RabbitMQ 4's default limit of 20 deliveries, after which a message is dropped. The documented
// value for "no limit" is -1, but with that RabbitMQ 3 drops a message after its first delivery.
const unlimitedDeliveries = 1_000_000_000

const policyPath = "/api/policies/" + vhost + "/mesh"

type policy struct {
	Pattern    string `json:"pattern"`
	ApplyTo    string `json:"apply-to"`
	Definition struct {
		DeliveryLimit int64 `json:"delivery-limit"`
	} `json:"definition"`
}

// EnsurePolicy keeps the broker from dropping messages that are requeued many times, as during a database outage. It
// uses a policy because the arguments of an existing queue cannot change. [Builds] keeps its own [DeliveryLimit].
func (a Admin) EnsurePolicy(ctx context.Context) error {
	want := policy{Pattern: `^(builds\.dead|build-results|reports|node\..+|reply\..+)$`, ApplyTo: "queues"}
	want.Definition.DeliveryLimit = unlimitedDeliveries
	var got policy
	err := a.doRequest(ctx, http.MethodGet, policyPath, nil, &got)
	if errors.Is(err, ErrNotFound) || (err == nil && got != want) { // a needless PUT would reconfigure every queue
		err = a.doRequest(ctx, http.MethodPut, policyPath, want, nil)
	}
	if err != nil {
		return fmt.Errorf("set the broker's delivery limit: %w", err)
	}
	return nil
}

// UnreplicatedQueues returns the names of Mesh's queues that would not survive the loss of one node, although the cluster
// is large enough. RabbitMQ replicates a new queue, but does not extend an existing one to nodes that join later.
func (a Admin) UnreplicatedQueues(ctx context.Context) ([]string, error) {
	const replicas = 3
	var nodes []struct{}
	var queues []struct {
		Name    string   `json:"name"`
		Members []string `json:"members"`
	}
	err := a.doRequest(ctx, http.MethodGet, "/api/nodes?columns=name", nil, &nodes)
	if err == nil && len(nodes) >= replicas {
		err = a.doRequest(ctx, http.MethodGet, "/api/queues/"+vhost+"?columns=name,members", nil, &queues)
	}
	if err != nil {
		return nil, fmt.Errorf("list the replicas of the broker's queues: %w", err)
	}
	var names []string
	for _, q := range queues {
		// A new queue lists no members until its first statistics arrive.
		if meshNames.MatchString(q.Name) && len(q.Members) > 0 && len(q.Members) < replicas {
			names = append(names, q.Name)
		}
	}
	return names, nil
}
