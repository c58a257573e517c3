package appdata

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// keptDirectory, in the host's state, has a [keptDatabase] for each database that belongs to a restore point.
	keptDirectory = "kept-databases"
	// copyFactor allows for the log that PostgreSQL writes while it copies a database.
	copyFactor = 2
)

// The scripts for the database named kept. It stays with the module's owner role, because PostgreSQL cannot drop the owner of its
// tables. A connection limit closes it, since pg_upgrade refuses a database that allows no connections at all.
const (
	copyToKeptSQL = readStateSQL + `
DROP DATABASE IF EXISTS :"kept" WITH (FORCE);` + disconnectSQL + `
CREATE DATABASE :"kept" OWNER :"owner" TEMPLATE :"live" CONNECTION LIMIT 0;`
	renameToKeptSQL = readStateSQL + `
\if :has_replaced
ALTER DATABASE :"replaced" CONNECTION LIMIT 0;
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = :'replaced' \gset
ALTER DATABASE :"replaced" RENAME TO :"kept";
\endif`
	// detachLoginsSQL runs in the kept database. The provider could not drop a login that has an object or a permission there.
	detachLoginsSQL = `
SELECT format('REASSIGN OWNED BY %I TO %I', rolname, pg_get_userbyid(datdba)), format('DROP OWNED BY %I', rolname)
FROM pg_roles r, pg_database d
WHERE datname = :'kept' AND shobj_description(r.oid, 'pg_authid') ~ '^mesh login ' AND pg_has_role(r.oid, datdba, 'MEMBER')
  AND EXISTS (SELECT FROM pg_shdepend WHERE dbid = d.oid AND refobjid = r.oid) \gexec
REVOKE ALL ON DATABASE :"kept" FROM PUBLIC;`
	copyFromKeptSQL = readStateSQL + `
SELECT count(*) > 0 AS has_kept FROM pg_database WHERE datname = :'kept' AND pg_get_userbyid(datdba) = :'owner' \gset
\if :has_kept` + dropRestoredSQL + `
CREATE DATABASE :"restored" OWNER :"owner" TEMPLATE :"kept";
REVOKE ALL ON DATABASE :"restored" FROM PUBLIC;
CREATE ROLE :"restored" LOGIN IN ROLE :"owner";
\echo copied
\endif`
	// dropKeptSQL first ends a copy that has outlasted its command. It also drops the owner that a removal has had to leave.
	dropKeptSQL = `
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE starts_with(query, 'CREATE DATABASE "' || :'kept' || '"') \gset
SELECT coalesce(min(datdba), 0) AS owner_id FROM pg_database WHERE datname = :'kept' \gset
DROP DATABASE IF EXISTS :"kept" WITH (FORCE);
SELECT format('DROP ROLE %I', rolname) FROM pg_roles r
WHERE oid = :owner_id AND NOT rolcanlogin AND shobj_description(oid, 'pg_authid') ~ '^mesh (database|grant) '
  AND NOT EXISTS (SELECT FROM pg_shdepend WHERE refobjid = r.oid) AND NOT EXISTS (SELECT FROM pg_auth_members WHERE roleid = r.oid) \gexec`
)

// keptDatabase is a PostgreSQL database as it was at a restore point. Unlike a dump, it needs no load that could fail.
type keptDatabase struct {
	Module   string `json:"module"`
	Point    string `json:"point"`
	Provider string `json:"provider"`
	Name     string `json:"name"`
}

// keptAt returns the database's copy in a point. The name has two underscores, so that the provider never offers it to a module.
func (d databaseCopier) keptAt(point string) keptDatabase {
	name := fmt.Sprintf("mesh_kept__%.32s_%.6x", point, sha256.Sum256([]byte(d.part.Name)))
	return keptDatabase{Module: d.Module, Point: point, Provider: d.part.Provider, Name: name}
}

// keep runs a script that creates the kept database. The record comes first, so that an interruption leaves nothing unrecorded.
func (d databaseCopier) keep(ctx context.Context, kept keptDatabase, script string) error {
	dir := filepath.Join(d.StateDir, keptDirectory)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := files.WriteJSON(filepath.Join(dir, kept.Name), kept); err != nil {
		return err
	}
	if _, err := d.psql(ctx, "postgres", script, "kept="+kept.Name); err != nil {
		return fmt.Errorf("keep it as %s: %w", kept.Name, err)
	}
	_, err := d.psql(ctx, kept.Name, detachLoginsSQL, "kept="+kept.Name)
	return err
}

// keepCopy precedes the deletion of the live database. A renamed one would be missing if that is cancelled.
func (d databaseCopier) keepCopy(ctx context.Context) error {
	out, err := d.psql(ctx, "postgres", `SELECT pg_database_size(:'live');`)
	if err != nil {
		return err
	}
	size, err := strconv.ParseInt(out, 10, 64)
	if err != nil {
		return fmt.Errorf("read its size: %w", err)
	}
	if mirror.CheckSpace(d.providerDirectory(d.part.Provider), copyFactor*size) == nil {
		return d.keep(ctx, d.keptAt(d.Point), copyToKeptSQL)
	}
	d.notes = append(d.notes, fmt.Sprintf("%s has no room for a copy of %s, so the undo depends on its dump", d.Node, d.part))
	return nil
}

// stageKept stages the kept database in place of a dump that has failed to load. Without one, it returns loadErr.
func (d databaseCopier) stageKept(ctx context.Context, loadErr error) error {
	if d.Point == "" || d.FromModule != "" {
		return loadErr
	}
	out, err := d.psql(ctx, "postgres", copyFromKeptSQL, "kept="+d.keptAt(d.Point).Name)
	if err != nil || out == "" {
		return errors.Join(loadErr, err)
	}
	d.notes = append(d.notes, fmt.Sprintf("%s is restored from its copy on the server, because its dump does not load; "+
		"its backups will not load either until you correct this: %v", d.part, loadErr))
	return nil
}

// dropKeptDatabases drops the databases whose restore point is gone. One whose server does not run stays for a later call.
func (r *Runner) dropKeptDatabases(ctx context.Context) (failures error) {
	dir := filepath.Join(r.StateDir, keptDirectory)
	records, _ := os.ReadDir(dir) // most nodes have none
	for _, record := range records {
		failures = errors.Join(failures, r.dropIfExpired(ctx, filepath.Join(dir, record.Name())))
	}
	return failures
}

func (r *Runner) dropIfExpired(ctx context.Context, record string) error {
	var kept keptDatabase
	err := files.ReadJSON(record, &kept)
	if errors.Is(err, fs.ErrNotExist) { // another command has dropped it
		return nil
	}
	if err != nil {
		return err
	}
	if exists(r.pointDirectory(kept.Module, kept.Point)) {
		return nil
	}
	server := r.openDatabase(kept.Module, command.BackupPart{Provider: kept.Provider})
	if _, err := server.psql(ctx, "postgres", dropKeptSQL, "kept="+kept.Name); err != nil {
		return fmt.Errorf("drop database %s of restore point %s: %w", kept.Name, kept.Point, err)
	}
	return os.RemoveAll(record)
}
