package launch

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// Plan is what a launch has decided, before it changes anything.
type Plan struct {
	*schema.Proposal
	Grants   []string // access to the node that an operator must grant first
	Source   Source
	LocalDir string // where the generated files are written; empty if the mesh keeps them
	// Replaces describes the other source that has the module's name, if any. The caller must then have the name typed.
	Replaces string
	// Lacking lists the Grants that neither the options nor the mesh have. The caller must not apply such a plan.
	Lacking []string
	// Folded holds the notes on the project that a summary leaves out, because they are many and need no decision.
	Folded []string

	newGrants   []string // see [Options.Grants]
	staleGrants []string // were given to the source that is replaced
}

const maxUnfoldedNotes = 8

// AddDecisions adds notes that the operator may have to act on.
func (p *Plan) AddDecisions(notes ...string) {
	p.Notes, p.Decisions = slices.Concat(notes, p.Notes), slices.Concat(notes, p.Decisions)
}

// Plan reads a project, decides how it will run, and compares that with what the mesh has.
func (c *Client) Plan(ctx context.Context, o Options) (*Plan, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	replaceConfig := o.EnvFile != ""
	p, err := c.readProject(ctx, o)
	if err != nil {
		return nil, err
	}
	if others := p.OtherNotes(); len(others) > maxUnfoldedNotes {
		p.Folded = others
	}
	o.Grants = without(o.Grants, []string{"read:/etc/localtime"}) // earlier releases required it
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

// readProject reads the project, and decides how it will run.
func (c *Client) readProject(ctx context.Context, o Options) (*Plan, error) {
	if o.EnvFile != "" {
		variables, err := composefile.DecryptEnvFile(ctx, o.EnvFile)
		if err != nil {
			return nil, usageError("%v", err)
		}
		o.Variables = variables
	}
	if o.Image == "" && !IsGitURL(o.Target) {
		return c.planDirectory(ctx, o)
	}
	return c.planRemote(ctx, o)
}
