package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
)

// recordEnvironment adds a module's named environment to its record. A preview exists only with its branch.
func recordEnvironment(ctx context.Context, q extension.Queryer, record *moduleversion.Record) error {
	if record.Manifests[record.Manifest].Source.Environment == "" {
		return nil
	}
	all, err := inventory.EnvironmentsByModule(ctx, q)
	if err != nil {
		return err
	}
	if e, found := all[record.Module]; found && !e.Preview {
		record.Environment = &moduleversion.Environment{URL: e.URL, Name: e.Name, Ref: e.Ref, Allow: e.Allow}
	}
	return nil
}

// planEnvironment starts a restore by adding the module's environment, if that has been removed. No node gets the module otherwise.
func (p *planner) planEnvironment(ctx context.Context, r *run, e *moduleversion.Environment) error {
	if e == nil {
		return nil
	}
	all, err := inventory.Environments(ctx, p.q)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all, func(other api.Environment) bool { return other.URL == e.URL && other.Name == e.Name && !other.Removed }) {
		r.Plan = slices.Insert(r.Plan, 0, step{Action: actionEnvironment, Environment: e})
		r.note("the environment " + e.Name + " returns without its build secrets and automatic deploys; see mesh repo --help")
	}
	return nil
}

const actionEnvironment = "environment"

func describeEnvironmentStep(e *moduleversion.Environment) string {
	return strings.TrimSuffix(fmt.Sprintf("add the environment %s to %s, and allow %s", e.Name, e.URL, strings.Join(e.Allow, ", ")), ", and allow ")
}

// restoreEnvironment adds the environment, and waits until the catalogue has found the module in its ref.
func (r runner) restoreEnvironment(ctx context.Context, tx pgx.Tx, s *step) error {
	e := s.Environment
	if s.State == "" {
		s.State = api.StepRunning
		return r.addEnvironment(ctx, tx, e)
	}
	switch current, err := builds.FindEnvironment(ctx, tx, e.URL, e.Name); {
	case err != nil:
		return err
	case slices.Contains(current.Modules, r.Module):
		s.State = api.StepDone
	case !current.Pending:
		return failure(cmp.Or(current.Message, "its ref no longer has the module") + "; choose another with mesh repo add, and repeat the restore")
	}
	return nil
}

func (r runner) addEnvironment(ctx context.Context, tx pgx.Tx, e *moduleversion.Environment) error {
	if _, err := builds.PutEnvironment(ctx, tx, api.EnvironmentIn{URL: e.URL, Name: e.Name, Ref: e.Ref}); err != nil {
		return err
	}
	if len(e.Allow) > 0 {
		if _, err := builds.AllowEnvironment(ctx, r.c, tx, api.EnvironmentAllowIn{URL: e.URL, Name: e.Name, Allow: e.Allow}); err != nil {
			return err
		}
	}
	// The repository's policy would deploy the environment's other modules without their data.
	return builds.SetAuto(ctx, tx, api.RepositoryAutoIn{URL: e.URL, Environment: e.Name, Mode: api.AutoOff})
}
