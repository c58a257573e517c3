package environments

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

// cleanUp removes the modules of removed environments from all nodes, and deletes their data when that is due.
func (s service) cleanUp(ctx context.Context, run *extension.Run, _ string) (string, error) {
	all, err := inventory.Environments(ctx, run.Store)
	if err != nil || len(all) == 0 {
		return extension.Done, err
	}
	tried, err := loadAttempts(ctx, run)
	if err != nil {
		return "", err
	}
	var removed []string
	for _, e := range all {
		if !e.Removed {
			continue
		}
		removed = append(removed, e.Modules...)
		if err := s.cleanUpEnvironment(ctx, tried, e); err != nil {
			return "", fmt.Errorf("remove environment %s of %s: %w", e.Name, e.URL, err)
		}
	}
	if err := tried.forget(ctx, func(t task) bool { return t.action == actionRemove && !slices.Contains(removed, t.module) }); err != nil {
		return "", err
	}
	return extension.SyncAgain, nil
}

func (s service) cleanUpEnvironment(ctx context.Context, tried attempts, e api.Environment) error {
	run := tried.run
	done, err := tryEachModule(ctx, tried, e, actionRemove, removeModule)
	if err != nil || !done || e.DeleteAfter == nil || e.DeleteAfter.After(run.Clock.Now()) {
		return err
	}
	var deleting bool // false if the data is not saved yet, or the branch has just returned
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		if saved, err := s.saveData(ctx, run.Context, tx, e); err != nil {
			return err
		} else if !saved {
			return nil
		}
		return tx.QueryRow(ctx, `SELECT catalogue.request_start_deleting_environment($1)`, e.ID).Scan(&deleting)
	})
	if err != nil || !deleting {
		return err
	}
	if done, err = tryEachModule(ctx, tried, e, actionDelete, deleteData); err != nil || !done {
		return err
	}
	return run.Tx(ctx, func(tx pgx.Tx) error { return s.forgetEnvironment(ctx, run.Context, tx, e) })
}

type moduleAction func(ctx context.Context, run *extension.Run, module string) error

// tryEachModule reports whether the action is done for all of the environment's modules.
func tryEachModule(ctx context.Context, tried attempts, e api.Environment, action string, do moduleAction) (bool, error) {
	all := true
	for _, module := range e.Modules {
		done, err := tried.try(ctx, task{module, action}, "", func() error { return do(ctx, tried.run, module) })
		if err != nil {
			return false, err
		}
		all = all && done
	}
	return all, nil
}

func removeModule(ctx context.Context, run *extension.Run, module string) error {
	err := run.Tx(ctx, func(tx pgx.Tx) error { // if the branch returns, even with the same commit, it must be deployed again
		_, err := tx.Exec(ctx, `DELETE FROM mesh.automatic_attempts WHERE module = $1 AND action = $2`, module, actionDeploy)
		return err
	})
	if err != nil {
		return err
	}
	points, err := readPoints(ctx, run.Store)
	if err != nil {
		return err
	}
	return removal.Steps{Context: run.Context, Tx: run.Tx, Module: module, NoBackup: points[module].Skipped}.Undeploy(ctx, "its environment was removed")
}

// deleteData deletes a module's volumes, databases and secrets. It returns an error until the nodes report no volume.
func deleteData(ctx context.Context, run *extension.Run, module string) error {
	// A name that the environment never built has no data from it.
	manifests, err := inventory.Manifests(ctx, run.Store)
	if _, built := manifests[module]; err != nil || !built {
		return err
	}
	if err := removeModule(ctx, run, module); err != nil { // it may have been assigned again since
		return err
	}
	steps := removal.Steps{Context: run.Context, Tx: run.Tx, Module: module}
	if err := steps.DeleteData(ctx); err != nil {
		return err
	}
	return run.Tx(ctx, func(tx pgx.Tx) error { return secrets.DeleteModule(ctx, tx, module) })
}

// forgetEnvironment deletes the records of an environment whose data is gone, which frees its names.
func (s service) forgetEnvironment(ctx context.Context, c *extension.Context, tx pgx.Tx, e api.Environment) error {
	for _, module := range e.Modules {
		if err := errors.Join(removal.Forget(ctx, c, tx, module), builds.ForgetBuilds(ctx, tx, module), forgetPoint(ctx, tx, module)); err != nil {
			return err
		}
		if err := moduledata.RecordRemoval(ctx, tx, module); err != nil {
			return err
		}
		if !e.Preview {
			continue
		}
		if err := s.points.Erase(ctx, c, tx, module, "the controller"); err != nil { // such as that of an import
			return err
		}
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.automatic_attempts WHERE module = ANY($1)`, e.Modules); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, `SELECT catalogue.request_forget_environment($1)`, e.ID); err != nil {
		return err
	}
	return c.Events.Publish(ctx, tx, extension.Event{
		Type: "environment.deleted", Subject: extension.Resource{Type: "repository", ID: e.URL},
		Data: map[string]any{"environment": e.Name, "modules": e.Modules},
	})
}
