package registries

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func listRegistries(ctx context.Context, c *extension.Context, q inventory.Queryer) ([]api.Registry, error) {
	known, err := inventory.Registries(ctx, q)
	if err != nil {
		return nil, err
	}
	registries := make([]api.Registry, 0, len(known))
	for _, r := range known {
		entry := api.Registry{Name: r.Name(), Node: r.Node, URL: r.URL, Fingerprint: r.Fingerprint, InUse: r.InUse}
		if entry.Told, err = c.Declarations.NodesUsingRegistry(ctx, q, r.URL); err != nil {
			return nil, err
		}
		copied, err := readRegistryCopyStatus(ctx, q, r.Node)
		if err != nil {
			return nil, err
		}
		if copied != nil {
			entry.Copy = &copied.RegistryCopy
		}
		registries = append(registries, entry)
	}
	return registries, nil
}

func findRegistry(ctx context.Context, c *extension.Context, q inventory.Queryer, node string) (api.Registry, error) {
	registries, err := listRegistries(ctx, c, q)
	if err != nil {
		return api.Registry{}, err
	}
	for _, r := range registries {
		if r.Node == node {
			return r, nil
		}
	}
	return api.Registry{}, nil
}

// copyRow is a row of mesh.registry_copies.
type copyRow struct {
	api.RegistryCopy
	source string // node of the source registry
}

func readRegistryCopyStatus(ctx context.Context, q inventory.Queryer, node string) (*copyRow, error) {
	var c copyRow
	var completed *time.Time
	err := q.QueryRow(ctx, `
SELECT source, use, state, done, total, bytes, message, missing, asked_at, completed_at FROM mesh.registry_copies WHERE node = $1`, node).
		Scan(&c.source, &c.Use, &c.State, &c.Done, &c.Total, &c.Bytes, &c.Message, &c.Missing, &c.Asked, &completed)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read progress of the copy to the registry on node %q: %w", node, err)
	}
	if completed != nil {
		c.Completed = *completed
	}
	c.From = inventory.Registry{Node: c.source}.Name()
	return &c, nil
}

// registryNodeFromFlagValue converts the --to flag of `mesh registry move` to a node name. It returns "" for
// "foundation", the registry that the installer started.
func registryNodeFromFlagValue(name string) string {
	if name == compose.FoundationModule {
		return ""
	}
	return name
}

// flagValueForRegistry returns the value of `mesh registry move --to` that selects a registry.
func flagValueForRegistry(r inventory.Registry) string {
	return cmp.Or(r.Node, compose.FoundationModule)
}
