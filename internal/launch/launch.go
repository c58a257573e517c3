package launch

import (
	"context"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// Plan reads a project, decides how it will run, and compares that with what the mesh has.
func (c *Client) Plan(ctx context.Context, o Options) (*Plan, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	replaceConfig := o.EnvFile != "" || o.Variables != nil
	p, err := c.readProject(ctx, o)
	if err != nil {
		return nil, err
	}
	p.Grants = compose.NeededGrants(inspection.Manifest(p.Module))
	if unused := without(o.Grants, p.Grants); len(unused) > 0 {
		return nil, usageError("--grant %s: the project does not ask for that; --dry-run lists what it needs", unused[0])
	}
	p.Lacking, p.newGrants = without(p.Grants, o.Grants), o.Grants
	if c.API != nil {
		if err := p.compareWithMesh(ctx, c.API, replaceConfig); err != nil {
			return nil, err
		}
	}
	return p, p.reviewSnapshot(c.API != nil)
}

// Store gives the mesh a plan's source and config. It returns once the catalogue has read the module.
func (c *Client) Store(ctx context.Context, p *Plan) error {
	if err := p.writeFiles(); err != nil {
		return err
	}
	if err := c.useSource(ctx, p); err != nil {
		return err
	}
	err := ChangeGrants(ctx, c.API, api.ModuleGrantIn{Module: p.Module.Name, Revoke: p.staleGrants})
	if err == nil && len(p.Config) > 0 {
		_, err = c.StoreConfig(ctx, api.ConfigChangeIn{ConfigRef: api.ConfigRef{Module: p.Module.Name}, Set: p.Config})
	}
	return err
}

// Authorize gives a module the grants of its options and, with takeOver, the data of its name. It must follow the build, which
// revokes the grants if it comes from another repository.
func (c *Client) Authorize(ctx context.Context, p *Plan, takeOver bool) error {
	err := ChangeGrants(ctx, c.API, api.ModuleGrantIn{Module: p.Module.Name, Grant: p.newGrants})
	if err == nil && takeOver {
		err = AcceptTakeover(ctx, c.API, p.Module.Name)
	}
	return err
}
