// Package controlplane makes the API calls that complete an installation once its controller is running.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// Timeout limits each wait for the controller.
const Timeout = 2 * time.Minute

// pushTimeout limits the wait for nodes to apply a push. Pulling the builder's images takes minutes on a slow machine.
const pushTimeout = 15 * time.Minute

// AwaitCatalogue waits until the catalogue has read Mesh's source repository. It returns a summary with the
// commit and the number of modules found.
func AwaitCatalogue(ctx context.Context, client *apiclient.Client, sourceURL string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	repository, err := retry.Do(ctx, func() (api.Repository, error) {
		list, err := api.RepositoryList.Do(ctx, client, api.None{})
		if err != nil {
			return api.Repository{}, err
		}
		for _, repository := range list.Repositories {
			if repository.URL != sourceURL {
				continue
			}
			if repository.State == "ok" || repository.State == "suspended" { // a repository restored as suspended is never polled
				return repository, nil
			}
			return repository, fmt.Errorf("catalogue has not read repository %s: state %s: %s", repository.URL, repository.State, repository.Message)
		}
		return api.Repository{}, fmt.Errorf("repository %s is not in the catalogue", sourceURL)
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d modules at commit %.12s", repository.Modules, repository.Commit), nil
}

// SetRepositoryToken gives the catalogue the token of a repository, if it has one. It waits for the catalogue
// to publish its key.
func SetRepositoryToken(ctx context.Context, client *apiclient.Client, repository schema.Credential) error {
	if repository.Password == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	_, err := retry.Do(ctx, func() (any, error) {
		return api.RepositoryCredential.Do(ctx, client, api.RepositoryCredentialIn{
			URL: repository.URL, Credential: schema.RepositoryCredential{User: repository.User, Password: repository.Password},
		})
	})
	if err != nil {
		return fmt.Errorf("set the credential of repository %s: %w", repository.URL, err)
	}
	return nil
}

// PushNode pushes the node's pending changes and waits until they are applied.
func PushNode(ctx context.Context, client *apiclient.Client, nodeName string) error {
	plan, retry, err := api.PlanWithRetry(ctx, client, nodeName)
	if err != nil {
		return err
	}
	for _, node := range plan.Nodes {
		if err := servers.BlockedError(node.Blocked); err != nil {
			return err
		}
	}
	return pushPlan(ctx, client, plan, retry)
}

// PushUnblocked is like [PushNode], but pushes the other modules before it reports those that are held back.
func PushUnblocked(ctx context.Context, client *apiclient.Client, nodeName string) error {
	plan, retry, err := api.PlanWithRetry(ctx, client, nodeName)
	if err != nil {
		return err
	}
	err = pushPlan(ctx, client, plan, retry)
	for _, node := range plan.Nodes {
		err = errors.Join(err, servers.BlockedError(node.Blocked))
	}
	return err
}

func pushPlan(ctx context.Context, client *apiclient.Client, plan api.PlanOut, retry bool) error {
	if len(plan.Nodes) == 0 {
		return nil
	}
	hashes := map[string]string{}
	for _, node := range plan.Nodes {
		hashes[node.Node] = node.Hash
	}
	// The installer changes modules of the control plane that work only together.
	pushed, err := api.DeliveryPush.Do(ctx, client, api.PushIn{Plans: hashes, Retry: retry, Whole: true})
	if err != nil {
		return err
	}
	generations := map[string]int64{}
	for _, node := range pushed.Nodes {
		generations[node.Node] = node.Generation
	}
	waitCtx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	err = awaitApplied(waitCtx, client, generations)
	if err != nil && waitCtx.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("the push was not applied within %s; see mesh status, then run this command again: %w", pushTimeout, err)
	}
	return err
}

func awaitApplied(ctx context.Context, client api.Caller, generations map[string]int64) error {
	for {
		waiting := false
		watched, err := retry.WhileUnavailable(ctx, func() (api.DeliveryWatchOut, error) { // the push may replace the controller
			return api.DeliveryWatch.Do(ctx, client, api.DeliveryWatchIn{Generations: generations})
		})
		if err != nil {
			return err
		}
		if !watched.Done {
			continue
		}
		for _, node := range watched.Nodes {
			if node.State == "waiting" { // no report from the host yet; one arrives within seconds of the controller's start
				waiting = true
				continue
			}
			if node.State != "applied" {
				return fmt.Errorf("push to node %s ended in state %s: %s", node.Node, node.State, schema.JoinOutput(node.Message, node.Fault.Output))
			}
		}
		if !waiting {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(300 * time.Millisecond):
		}
	}
}
