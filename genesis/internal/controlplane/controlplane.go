// Package controlplane makes the API calls that complete an installation once its controller is running.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// Timeout limits each wait for the controller.
const Timeout = 2 * time.Minute

// pushTimeout limits the wait for nodes to apply a push. Pulling the builder's images takes minutes on a slow machine.
const pushTimeout = 15 * time.Minute

const nodePollInterval = 300 * time.Millisecond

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
func PushNode(ctx context.Context, client api.Caller, nodeName string) error {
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
func PushUnblocked(ctx context.Context, client api.Caller, nodeName string) error {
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

func pushPlan(ctx context.Context, client api.Caller, plan api.PlanOut, retry bool) error {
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
	waitCtx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	err = awaitApplied(waitCtx, client, pushed.Nodes)
	if err != nil && waitCtx.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("the push was not applied within %s; see mesh status, then run this command again: %w", pushTimeout, err)
	}
	return err
}

// awaitApplied outlasts a restart of the controller, which the push may replace.
func awaitApplied(ctx context.Context, client api.Caller, pushes []api.NodePush) error {
	for _, push := range pushes {
		if slices.Contains([]string{api.PushConflict, api.PushLeft, api.NodeSuspended}, push.State) {
			return fmt.Errorf("push to node %s ended in state %s: %s", push.Node, push.State, push.Message)
		}
		if push.Release != 0 {
			if err := awaitRelease(ctx, client, push.Release); err != nil {
				return err
			}
		}
		if err := awaitNode(ctx, client, push.Node); err != nil {
			return err
		}
	}
	return nil
}

func awaitRelease(ctx context.Context, client api.Caller, id int64) (err error) {
	var release api.Release
	for !release.Done() {
		in := api.ReleaseWatchIn{ID: id, After: release.Revision}
		release, err = retry.WhileUnavailable(ctx, func() (api.Release, error) { return api.ReleaseWatch.Do(ctx, client, in) })
		if err != nil {
			return err
		}
	}
	if !release.Failed() {
		return nil
	}
	message := release.Message
	for _, step := range release.Steps {
		message = schema.JoinOutput(message, step.Fault.Output)
	}
	return fmt.Errorf("the push failed: %s", message)
}

// awaitNode waits for the result of a node's last declaration. A release does not wait for a node that has yet to report.
func awaitNode(ctx context.Context, client api.Caller, name string) error {
	for {
		shown, err := retry.WhileUnavailable(ctx, func() (api.NodeShowOut, error) { return api.NodeShow.Do(ctx, client, api.NodeRef{Node: name}) })
		if err != nil {
			return err
		}
		node := shown.Node
		if api.ApplyFailed(node.Outcome) {
			return fmt.Errorf("push to node %s ended in state %s: %s; see mesh node show %[1]s", name, node.Outcome, node.Cause)
		}
		if node.Outcome != "" && node.Applied == node.Pushed {
			return nil
		}
		if !backoff.Sleep(ctx, nodePollInterval) {
			return ctx.Err()
		}
	}
}
