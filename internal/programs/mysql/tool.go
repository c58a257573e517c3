package mysql

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

// tool implements [provider.Tool].
type tool struct{ client }

// The files in a restore's directory, in the order of their creation. They show how far it has come.
const (
	dumpFile        = "dump.sql"
	definitionsFile = "definitions.sql" // of the replaced content; the database is unchanged until it exists
	movedFile       = "moved"           // the database has none of its old tables
	loadedFile      = "loaded"
)

func (t tool) path(r provider.Restore, name string) string {
	return filepath.Join(t.data, "restores", r.ID, name)
}

func (t tool) has(r provider.Restore, name string) bool { return files.Exists(t.path(r, name)) }

func (t tool) mark(r provider.Restore, name string) error {
	return files.Write(t.path(r, name), nil, 0o600, files.KeepOwner)
}

func (t tool) unmark(r provider.Restore, name string) error {
	return errors.Join(os.RemoveAll(t.path(r, name)), files.SyncDirectory(t.path(r, "")))
}

func replacedDatabase(r provider.Restore) string { return "mesh_replaced_" + r.ID }

func (t tool) exists(ctx context.Context, database string) (bool, error) {
	found, err := t.query(ctx, "SELECT 1 FROM information_schema.SCHEMATA WHERE "+equals("SCHEMA_NAME", database))
	return len(found) > 0, err
}

// Size reads the database's directory, in whose name MariaDB encodes punctuation. The server's statistics lag behind.
func (t tool) Size(_ context.Context, database string) (int64, error) {
	return files.DirectorySize(filepath.Join(t.serverDirectory(), strings.NewReplacer("-", "@002d", ".", "@002e").Replace(database))), nil
}

func (t tool) CountTables(ctx context.Context, database string) (int, error) {
	tables, err := t.listTables(ctx, database)
	return len(tables), err
}

func (t tool) listTables(ctx context.Context, database string) ([]string, error) {
	return t.names(ctx, "TABLE_NAME", "information_schema.TABLES WHERE TABLE_TYPE <> 'VIEW' AND "+equals("TABLE_SCHEMA", database))
}

func (t tool) Stage(ctx context.Context, r provider.Restore, from io.Reader) error {
	if exists, err := t.exists(ctx, r.Database); !exists {
		return cmp.Or(err, provider.MissingDatabase(r.Database))
	}
	if err := os.MkdirAll(t.path(r, ""), 0o700); err != nil {
		return err
	}
	err := provider.WriteStream(t.path(r, dumpFile), func(w io.Writer) error { _, err := io.Copy(w, from); return err })
	if err != nil {
		return err
	}
	return errors.Join(checkComplete(t.path(r, dumpFile)), files.SyncDirectory(filepath.Dir(t.path(r, ""))), files.SyncDirectory(t.data))
}

func (t tool) Swap(ctx context.Context, r provider.Restore) error {
	if t.has(r, loadedFile) {
		return nil
	}
	if err := cmp.Or(checkComplete(t.path(r, dumpFile)), t.disconnect(ctx, equals("DB", r.Database))); err != nil {
		return err
	}
	if !t.has(r, definitionsFile) {
		if err := provider.WriteStream(t.path(r, definitionsFile), func(w io.Writer) error { return t.dumpDefinitions(ctx, r.Database, w) }); err != nil {
			return err
		}
	}
	if !t.has(r, movedFile) {
		if err := t.moveTables(ctx, r.Database, replacedDatabase(r)); err != nil {
			return err
		}
		if err := t.mark(r, movedFile); err != nil {
			return err
		}
	}
	if err := t.empty(ctx, r.Database); err != nil {
		return err
	}
	if err := t.restoreCollation(ctx, r); err != nil {
		return err
	}
	if err := t.load(ctx, r.Database, t.path(r, dumpFile)); err != nil {
		return err
	}
	return t.mark(r, loadedFile)
}

// restoreCollation gives the emptied database its earlier collation, because an imported dump may name none.
func (t tool) restoreCollation(ctx context.Context, r provider.Restore) error {
	definitions, err := os.ReadFile(t.path(r, definitionsFile))
	if err != nil {
		return err
	}
	statement, _, _ := strings.Cut(string(definitions), "\n") // see writeDump
	return t.run(ctx, strings.NewReader(statement), io.Discard, "mariadb", "--batch", "--database="+r.Database)
}

// empty recreates a database. The privileges on it remain.
func (t tool) empty(ctx context.Context, database string) error {
	return t.exec(ctx, "CREATE OR REPLACE DATABASE "+quoteName(database))
}

// moveTables moves all tables to another database atomically. It drops their triggers, which MariaDB cannot move.
func (t tool) moveTables(ctx context.Context, from, to string) error {
	tables, err := t.listTables(ctx, from)
	if err != nil || len(tables) == 0 {
		return err
	}
	triggers, err := t.names(ctx, "TRIGGER_NAME", "information_schema.TRIGGERS WHERE "+equals("TRIGGER_SCHEMA", from))
	if err != nil {
		return err
	}
	statements := []string{"CREATE DATABASE IF NOT EXISTS " + quoteName(to)}
	for _, trigger := range triggers {
		statements = append(statements, "DROP TRIGGER "+quoteName(from)+"."+quoteName(trigger))
	}
	for i, table := range tables {
		tables[i] = quoteName(from) + "." + quoteName(table) + " TO " + quoteName(to) + "." + quoteName(table)
	}
	return t.exec(ctx, append(statements, "RENAME TABLE "+strings.Join(tables, ", "))...)
}

func (t tool) Commit(ctx context.Context, r provider.Restore) error {
	if t.has(r, definitionsFile) { // first, so that no revert can follow
		if err := t.unmark(r, definitionsFile); err != nil {
			return err
		}
	}
	return errors.Join(t.exec(ctx, "DROP DATABASE IF EXISTS "+quoteName(replacedDatabase(r))), os.RemoveAll(t.path(r, "")))
}

func (t tool) Revert(ctx context.Context, r provider.Restore, keep string) (string, error) {
	if err := os.RemoveAll(t.trialDirectory(r)); err != nil {
		return "", err
	}
	if t.has(r, definitionsFile) {
		if err := t.removeNewContent(ctx, r, keep); err != nil {
			return "", err
		}
		if err := t.moveTables(ctx, replacedDatabase(r), r.Database); err != nil {
			return "", err
		}
		if err := t.load(ctx, r.Database, t.path(r, definitionsFile)); err != nil {
			return "", err
		}
	}
	if err := t.Commit(ctx, r); err != nil || keep == "" {
		return "", err
	}
	if exists, err := t.exists(ctx, keep); !exists {
		return "", err
	}
	return "database " + keep, nil
}

func (t tool) removeNewContent(ctx context.Context, r provider.Restore, keep string) error {
	if !t.has(r, movedFile) {
		return nil
	}
	if err := t.disconnect(ctx, equals("DB", r.Database)); err != nil { // also ends an interrupted load
		return err
	}
	if keep != "" && t.has(r, loadedFile) {
		if err := t.moveTables(ctx, r.Database, keep); err != nil {
			return err
		}
	}
	if err := t.unmark(r, loadedFile); err != nil {
		return err
	}
	if err := t.empty(ctx, r.Database); err != nil {
		return err
	}
	return t.unmark(r, movedFile)
}
