package releases

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

func authorizePlacement(ctx context.Context, c *extension.MethodContext, action string, place *api.PlaceIn) error {
	if place == nil {
		return nil
	}
	resources := []extension.Resource{{Type: "pool", ID: cmp.Or(place.Pool, "default")}, {Type: "module", ID: place.Module}}
	if place.Tenant != "" {
		resources = append(resources, extension.Resource{Type: "tenant", ID: place.Tenant})
	}
	return c.IAM.Decide(ctx, c.Caller, action, append(resources, inventory.ShareResources(place.Shares)...)...)
}

// authorizeRelease checks a permission on a release's module. A push or an unknown ID requires it for the whole mesh.
func authorizeRelease(ctx context.Context, c *extension.MethodContext, action string, id int64) error {
	status, err := loadStatus(ctx, c.Store, id)
	if status.Module == "" {
		return cmp.Or(c.IAM.Decide(ctx, c.Caller, action), err)
	}
	return c.IAM.Decide(ctx, c.Caller, action, extension.Resource{Type: "module", ID: status.Module})
}

// authorizeNodes checks that the caller may push to the module's nodes and to those that get a new dependency. IAM
// cannot be called inside a transaction, so it checks a dry run and returns that plan's hash. The hash is empty if the
// caller may push to every node.
func (s *service) authorizeNodes(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn) (hash string, err error) {
	if c.IAM.Decide(ctx, c.Caller, api.ReleaseStart.Action) == nil {
		return "", nil
	}
	var nodes []string
	err = s.withDraft(ctx, c, in, func(_ pgx.Tx, d drafted) error {
		hash, nodes = d.hash(), slices.Concat(sortedKeys(d.versions.Before), sortedKeys(d.versions.After))
		for _, step := range d.steps {
			if step.Install {
				nodes = append(nodes, step.Node)
			}
		}
		return errDryRun
	})
	if !errors.Is(err, errDryRun) {
		return "", err
	}
	resources := []extension.Resource{{Type: "module", ID: in.Module}}
	for _, node := range distinct(nodes) {
		resources = append(resources, extension.Resource{Type: "node", ID: node})
	}
	return hash, c.IAM.Decide(ctx, c.Caller, api.ReleaseStart.Action, resources...)
}
