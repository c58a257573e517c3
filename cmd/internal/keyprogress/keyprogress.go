// Package keyprogress describes a replacement of the mesh's keys to the user of mesh setup or mesh-genesis.
package keyprogress

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

const pollInterval = time.Second

// Timeout limits the wait for the modules' new credentials.
const Timeout = 30 * time.Minute

// DescribeCost returns what an operator must know before confirming.
func DescribeCost(status api.KeyStatus) string {
	text := "Every token, password and sign-in of an operator ends. The control plane stops briefly.\n"
	if len(status.Restarts) > 0 {
		text += "These applications restart, and a VM without a persistent disk loses that disk: " + strings.Join(status.Restarts, ", ") + ".\n"
	}
	return text
}

// LeftToReplace is printed after a replacement.
const LeftToReplace = `A backup also contains secrets that Mesh cannot replace. Replace them where they were issued:
  keys for S3, DNS providers and external servers; tokens and SSH keys for repositories and registries;
  secrets of webhooks and of single sign-on; route passwords; your own certificates;
  applications' secrets and config values, which may encrypt data.
Other operators need new tokens: mesh operator ls, then mesh operator token NAME. Remove any that you do not know.`

// Failure describes a node that has failed to apply its last declaration.
type Failure struct {
	Node    string
	Message string
}

// Await prints the nodes' progress until none is updating. It returns those that wait for something else, and the failures.
func Await(ctx context.Context, client api.Caller, printLine func(string)) (left []api.NodeKeyStatus, failures []Failure, err error) {
	if left, err = awaitUpdates(ctx, client, printLine); err != nil {
		return nil, nil, err
	}
	failures, err = listFailures(ctx, client)
	return left, failures, err
}

func awaitUpdates(ctx context.Context, client api.Caller, printLine func(string)) ([]api.NodeKeyStatus, error) {
	var printed []api.NodeKeyStatus
	settledPolls := 0
	for {
		status, err := api.KeysShow.Do(ctx, client, api.None{})
		if err != nil {
			return nil, err
		}
		settledPolls++
		for _, node := range status.Nodes {
			if node.State != api.KeysUpdating {
				continue
			}
			settledPolls = 0
			if !slices.Contains(printed, node) {
				printLine(node.Node + ": " + node.Message)
			}
		}
		printed = status.Nodes
		if len(status.Nodes) == 0 || settledPolls > 2 { // a waiting node may be about to continue, because another has rejoined
			return status.Nodes, nil
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return nil, fmt.Errorf("wait for the modules' new credentials, which the controller continues to send: %w", ctx.Err())
		}
	}
}

func listFailures(ctx context.Context, client api.Caller) (failures []Failure, _ error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return nil, err
	}
	for _, node := range list.Nodes {
		if api.ApplyFailed(node.Outcome) {
			message := fmt.Sprintf("%s: %s: %s; see mesh node show %[1]s", node.Name, node.Outcome, node.Cause)
			failures = append(failures, Failure{Node: node.Name, Message: message})
		}
	}
	return failures, nil
}
