package environments

import (
	"context"
	"embed"
	"errors"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

//go:embed migrations/*.sql
var migrations embed.FS

const (
	workAuto    = "environments.auto"
	workCleanup = "environments.cleanup"
	workKey     = "all"

	// The catalogue cannot enqueue work, so the reconcilers poll its tables. They do so every second in a
	// mesh that has policies or environments, and otherwise at idleInterval.
	idleInterval = time.Minute
)

// Extension returns the extension for the controller to register.
func Extension(points restorepoint.Service) extension.Extension {
	s := service{points}
	periodic := []extension.Periodic{{Key: workKey, Every: idleInterval}}
	return extension.Extension{
		Name:       "environments",
		Requires:   []string{"builds", "capacity", "delivery", "state"},
		Migrations: extension.Migrations(migrations, "environments"),
		API:        s.methods,
		Reconcilers: []extension.Reconciler{
			{Name: workAuto, ShardBy: extension.ShardNone, Run: applyPolicies, Periodic: periodic},
			{Name: workCleanup, ShardBy: extension.ShardNone, Run: s.cleanUp, Periodic: periodic},
		},
		Catalog: extension.Catalog{Actions: []string{
			api.EnvironmentPut.Action, api.EnvironmentList.Action, api.EnvironmentAllow.Action, api.EnvironmentRemove.Action,
			api.RepositoryAuto.Action,
		}},
		SelfCheck: selfCheck,
	}
}

func (s service) methods(*extension.Context) []extension.Method {
	type mc = extension.MethodContext
	plain := extension.Options{}
	return []extension.Method{
		extension.Handle(api.EnvironmentList, extension.Options{Filtered: true}, func(ctx context.Context, c *mc, _ api.None) (api.EnvironmentListOut, error) {
			all, err := inventory.Environments(ctx, c.Tx)
			if err != nil {
				return api.EnvironmentListOut{}, err
			}
			for i := range all {
				all[i].Modules = slices.DeleteFunc(all[i].Modules, func(module string) bool { return !c.Scope.Module(module) })
			}
			all = slices.DeleteFunc(all, func(e api.Environment) bool { return c.Scope.Limited && len(e.Modules) == 0 })
			return api.EnvironmentListOut{Environments: all}, describePoints(ctx, c.Tx, all)
		}),
		extension.Handle(api.EnvironmentPut, plain, func(ctx context.Context, c *mc, in api.EnvironmentIn) (api.Environment, error) {
			environment, err := builds.PutEnvironment(ctx, c.Tx, in)
			if err != nil {
				return environment, err
			}
			return environment, wake(ctx, c)
		}),
		extension.Handle(api.EnvironmentAllow, plain, func(ctx context.Context, c *mc, in api.EnvironmentAllowIn) (api.Environment, error) {
			return builds.AllowEnvironment(ctx, c.Context, c.Tx, in)
		}),
		extension.Handle(api.EnvironmentRemove, plain, s.remove),
		extension.Handle(api.RepositoryAuto, plain, func(ctx context.Context, c *mc, in api.RepositoryAutoIn) (none api.None, _ error) {
			if err := builds.SetAuto(ctx, c.Tx, in); err != nil {
				return none, err
			}
			return none, wake(ctx, c)
		}),
	}
}

func wake(ctx context.Context, c *extension.MethodContext) error {
	return errors.Join(c.Work.Enqueue(ctx, c.Tx, workAuto, workKey, time.Time{}), c.Work.Enqueue(ctx, c.Tx, workCleanup, workKey, time.Time{}))
}

// selfCheck reports environments that cannot be read, branches without a preview, and actions that keep failing.
func selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	all, err := inventory.Environments(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	if err := describePoints(ctx, c.Store, all); err != nil {
		return nil, err
	}
	findings, err := findFailingActions(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, e := range all {
		if e.BackupFailure != "" {
			findings = append(findings, api.Finding{
				Check: "auto." + actionDelete, Severity: extension.SeverityWarning, Message: e.BackupFailure,
				Fix: "mesh env rm " + e.Name + " --delete-data; " + restorepoint.NoBackupRemedy,
			})
		}
		if e.Message != "" {
			findings = append(findings, api.Finding{
				Check: "environment.source", Severity: extension.SeverityWarning, Message: e.Name + " of " + e.URL + ": " + e.Message,
				Fix: "check the repository's branches, or change the environment with mesh repo add",
			})
		}
	}
	return findings, nil
}
