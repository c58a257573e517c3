package appdata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	listOwnedSQL   = `SELECT datname FROM pg_database WHERE datallowconn AND pg_get_userbyid(datdba) = :'live';`
	createExtraSQL = readStateSQL + `
CREATE DATABASE :"extra" OWNER :"owner" TEMPLATE template0;
REVOKE ALL ON DATABASE :"extra" FROM PUBLIC;`
)

// groupCopier copies a module's main database together with its extra ones. It asks the server which exist, so a backup also has
// those that the module no longer declares, and those that a module which shares the database has added.
type groupCopier struct {
	*task
	main command.BackupPart
	id   string
}

func (g groupCopier) server() databaseCopier {
	return databaseCopier{task: g.task, part: g.main.BackupPart, id: g.id}
}

func (g groupCopier) copierFor(part command.BackupPart, id string) copier {
	database := databaseCopier{task: g.task, part: part.BackupPart, id: id}
	if part.Tool != "" {
		return toolCopier{database, part.Tool}
	}
	return database
}

// extraPart returns an extra database as a part of its own.
func extraPart(main command.BackupPart, extra api.ExtraDatabase) command.BackupPart {
	main.Name, main.Extras = grants.ExtraName(main.Name, extra.Name), nil
	main.Snapshot, main.Bytes, main.Extensions, main.Roles = extra.Snapshot, extra.Bytes, extra.Extensions, extra.Roles
	return main
}

// listExtras returns the short names of the extra databases that a part has on its server.
func (r *Runner) listExtras(ctx context.Context, part command.BackupPart) ([]string, error) {
	server := r.openDatabase("", part)
	var names string
	var err error
	switch {
	case part.Kind != api.PartDatabase:
	case part.Tool == "":
		names, err = server.psql(ctx, "postgres", listOwnedSQL)
	case part.ToolHasExtras:
		var out strings.Builder
		err = server.exec(ctx, nil, &out, part.Tool, databasetool.Extras, part.Name)
		names = out.String()
	}
	if err != nil {
		return nil, fmt.Errorf("list the extra databases: %w", err)
	}
	return grants.ExtrasOf(part.Name, strings.Split(names, "\n")...), nil
}

func (g groupCopier) save(ctx context.Context) (api.BackupPart, error) {
	if g.FromDumps {
		return g.uploadDumps(ctx, g.main.BackupPart)
	}
	g.main.Snapshot, g.main.Extras = "", nil
	saved, err := g.copierFor(g.main, g.id).save(ctx)
	if err != nil {
		return saved, err
	}
	names, err := g.listExtras(ctx, g.main)
	if err != nil {
		return saved, err
	}
	if saved.Snapshot == "" && len(names) > 0 {
		return saved, fmt.Errorf("it has disappeared, so its extra databases cannot be saved; restore it, or run mesh database use %s --empty and deploy", g.Module)
	}
	for _, name := range names {
		part, err := g.copierFor(extraPart(g.main, api.ExtraDatabase{Name: name}), g.id).save(ctx)
		if err != nil {
			return saved, fmt.Errorf("extra database %s: %w", name, err)
		}
		if part.Snapshot == "" { // it has just been dropped
			continue
		}
		saved.Bytes, saved.ICU = saved.Bytes+part.Bytes, saved.ICU || part.ICU
		saved.Extras = append(saved.Extras, api.ExtraDatabase{Name: name, Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Roles: part.Roles})
	}
	return saved, nil
}

// forEach visits the main database, and then the extra ones of the backup.
func (g groupCopier) forEach(do func(part command.BackupPart, c copier) error) error {
	if err := do(g.main, g.copierFor(g.main, g.id)); err != nil {
		return err
	}
	for i, extra := range g.main.Extras {
		part := extraPart(g.main, extra)
		if err := do(part, g.copierFor(part, fmt.Sprintf("%s_%d", g.id, i))); err != nil {
			return fmt.Errorf("extra database %s: %w", extra.Name, err)
		}
	}
	return nil
}

func (g groupCopier) stage(ctx context.Context) error {
	extras, err := g.listExtras(ctx, g.main)
	if err != nil {
		return err
	}
	existing := []string{g.main.Name} // only its provider may create that one
	for _, extra := range extras {
		name := grants.ExtraName(g.main.Name, extra)
		existing = append(existing, name)
		if !slices.ContainsFunc(g.main.Extras, func(saved api.ExtraDatabase) bool { return saved.Name == extra }) {
			g.notes = append(g.notes, "database "+name+" is not in the backup, so it keeps its content")
		}
	}
	return g.forEach(func(part command.BackupPart, c copier) error {
		if !slices.Contains(existing, part.Name) {
			if err := g.createExtra(ctx, part.Name); err != nil {
				return err
			}
			if err := errors.Join(os.MkdirAll(g.StagingDir, 0o700), os.WriteFile(g.createdMarker(part.Name), nil, 0o600)); err != nil {
				return err
			}
		}
		return c.stage(ctx)
	})
}

func (g groupCopier) createExtra(ctx context.Context, name string) error {
	switch {
	case g.main.Tool == "":
		_, err := g.server().psql(ctx, "postgres", createExtraSQL, "extra="+name)
		return err
	case g.main.ToolHasExtras:
		return g.server().exec(ctx, nil, io.Discard, g.main.Tool, databasetool.CreateExtra, g.main.Name, name)
	}
	return fmt.Errorf("this version of %s has no extra databases; upgrade it with mesh deploy %[1]s", g.main.Provider)
}

func (g groupCopier) swap(ctx context.Context) error {
	return g.forEach(func(_ command.BackupPart, c copier) error { return c.swap(ctx) })
}

// forAll is like forEach, but continues after an error.
func (g groupCopier) forAll(do func(part command.BackupPart, c copier) error) (failures error) {
	_ = g.forEach(func(part command.BackupPart, c copier) error {
		err := do(part, c)
		if err != nil && part.Name != g.main.Name {
			err = fmt.Errorf("%s: %w", part, err)
		}
		failures = errors.Join(failures, err)
		return nil
	})
	return failures
}

func (g groupCopier) commit(ctx context.Context) error {
	return g.forAll(func(part command.BackupPart, c copier) error {
		return errors.Join(os.RemoveAll(g.createdMarker(part.Name)), c.commit(ctx))
	})
}

func (g groupCopier) revert(ctx context.Context) (string, error) {
	var all []string
	err := g.forAll(func(part command.BackupPart, c copier) error {
		kept, err := c.revert(ctx)
		if kept != "" {
			all = append(all, kept)
		}
		if err != nil {
			return err
		}
		if os.Remove(g.createdMarker(part.Name)) == nil {
			return g.dropIfEmpty(ctx, part.Name)
		}
		return nil
	})
	return strings.Join(all, ", "), err
}

// createdMarker names a file that exists if this restore has created an extra database. A revert must not leave that in place of
// one that was lost.
func (g groupCopier) createdMarker(name string) string {
	return filepath.Join(g.StagingDir, "created-"+g.id+"-"+filepath.Base(name))
}

func (g groupCopier) dropIfEmpty(ctx context.Context, name string) error {
	if g.main.Tool != "" {
		return g.server().exec(ctx, nil, io.Discard, g.main.Tool, databasetool.DropExtra, g.main.Name, name)
	}
	tables, err := g.server().psql(ctx, name, `SELECT count(*) FROM pg_stat_user_tables;`)
	if tables == "0" {
		_, err = g.server().psql(ctx, "postgres", `DROP DATABASE :"extra" WITH (FORCE);`, "extra="+name)
	}
	return err
}

// tryDatabases tries the dump of a main database, and those of its extra ones.
func (t *task) tryDatabases(ctx context.Context, main command.BackupPart, id string) error {
	for _, extra := range main.Extras {
		main.Bytes -= extra.Bytes
	}
	return groupCopier{t, main, id}.forEach(func(part command.BackupPart, _ copier) error {
		if part.Tool == "" { // PostgreSQL's trial takes only the owner from this database, and the extra one may be gone
			part.Name = main.Name
		}
		return t.tryDatabase(ctx, part, id)
	})
}
