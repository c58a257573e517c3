package controlplane

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// BuilderModule is the name of the builder's module.
const BuilderModule = "builder"

// AwaitBuilderIfAssigned waits for the node's builder to connect, unless it has been unassigned.
func AwaitBuilderIfAssigned(ctx context.Context, client *apiclient.Client, nodeName string) (string, error) {
	list, err := api.AssignmentList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(list.Assignments, func(a api.Assignment) bool { return a.Module == BuilderModule && a.Node == nodeName }) {
		return "skipped: the builder is no longer assigned to " + nodeName, nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return AwaitBuilderConnected(ctx, client, nodeName)
}

// AwaitBuilderConnected waits until the node's builder is connected.
func AwaitBuilderConnected(ctx context.Context, client *apiclient.Client, nodeName string) (string, error) {
	return retry.Do(ctx, func() (string, error) {
		builders, err := api.BuilderList.Do(ctx, client, api.None{})
		if err != nil {
			return "", err
		}
		for _, b := range builders.Builders {
			if b.Node == nodeName && b.Connected {
				return "connected as " + b.Account, nil
			}
		}
		return "", errors.New("the builder is not connected")
	})
}
