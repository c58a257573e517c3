package controlplane

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// PushBehind pushes every node that has pending changes, and waits until they are applied.
func PushBehind(ctx context.Context, client *apiclient.Client) error {
	plan, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Behind: true})
	if err != nil {
		return err
	}
	plan.Nodes = slices.DeleteFunc(plan.Nodes, func(node api.NodePlan) bool { return !node.Behind })
	return pushPlan(ctx, client, plan, false)
}

// SetBroker tells all hosts and builders which broker to use.
func SetBroker(ctx context.Context, client *apiclient.Client, broker schema.Broker) error {
	waitCtx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	_, err := retry.Do(waitCtx, func() (api.Endpoints, error) {
		return api.EndpointsSet.Do(waitCtx, client, api.EndpointsSetIn{Broker: &broker})
	})
	if err != nil {
		return fmt.Errorf("set the broker's addresses: %w", err)
	}
	return PushBehind(ctx, client)
}

// RunRegistryOnS3 assigns the registry module to a node, with its content in S3, and pushes the node.
func RunRegistryOnS3(ctx context.Context, client *apiclient.Client, node string) error {
	_, err := api.AssignmentAdd.Do(ctx, client, api.AssignIn{Module: reconcile.RegistryModule, Node: node, Settings: external.RegistrySettings()})
	if err != nil {
		return fmt.Errorf("assign the registry module, which must be built from this release (mesh build registry): %w", err)
	}
	return PushNode(ctx, client, node)
}

// ReplaceRegistry starts a registry on S3 on a node, copies the active registry into it and switches to it.
func ReplaceRegistry(ctx context.Context, client *apiclient.Client, node string, progress io.Writer) error {
	if _, err := api.RegistryIssue.Do(ctx, client, api.NodeRef{Node: node}); err != nil {
		return err
	}
	if err := RunRegistryOnS3(ctx, client, node); err != nil {
		return err
	}
	if _, err := api.RegistryCopyStart.Do(ctx, client, api.RegistryCopyIn{To: node, Use: true}); err != nil {
		return err
	}
	for reported := time.Now(); backoff.Sleep(ctx, time.Second); {
		list, err := api.RegistryList.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list.Registries, func(r api.Registry) bool { return r.Node == node && r.Copy != nil })
		if i < 0 {
			return fmt.Errorf("the registry on %s was removed during the copy", node)
		}
		status := list.Registries[i].Copy
		if status.State == api.CopyDone {
			return nil
		}
		if time.Since(reported) > 10*time.Second {
			fmt.Fprintf(progress, "        %s: %d of %d manifests %s\n", status.State, status.Done, status.Total, status.Message)
			reported = time.Now()
		}
	}
	return ctx.Err()
}
