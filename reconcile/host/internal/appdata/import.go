package appdata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/command"
)

// importPlan is what an import does besides running its script.
type importPlan struct {
	Extensions []plannedExtension `json:"extensions"`
	Settings   string             `json:"settings"`
	Notes      []string           `json:"notes"`
}

type plannedExtension struct {
	dbdump.Extension
	Trusted bool `json:"trusted"` // the database's owner can install it
}

const (
	availableExtensionsSQL = `
SELECT name, trusted OR NOT superuser FROM pg_available_extension_versions JOIN pg_available_extensions USING (name) WHERE version = default_version;`
	countTablesSQL = `
SELECT count(*) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'p') AND nspname !~ '^(pg_|information_schema$)'
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e');`
	// createExtensionSQL runs before any code of the dump exists, so an extension's script cannot call it as the superuser.
	createExtensionSQL = `
SELECT format('CREATE SCHEMA %I AUTHORIZATION %I', :'schema', :'owner') WHERE :'schema' <> '' AND to_regnamespace(quote_ident(:'schema')) IS NULL \gexec
SET search_path = public;
\if :trusted
SET ROLE :"owner";
\endif
SELECT concat('CREATE EXTENSION IF NOT EXISTS ', quote_ident(:'name'), ' SCHEMA ' || quote_ident(nullif(:'schema', '')), ' CASCADE') \gexec`
	// configureLoaderSQL makes the loader's sessions act as the owner, as the module's do.
	configureLoaderSQL = `
ALTER ROLE :"restored" SET role = :'owner';
ALTER ROLE :"restored" SET client_min_messages = error;`
)

// planImport chooses the extensions to install, from those that the dump creates and those that the database's modules require.
func (d databaseStream) planImport(ctx context.Context, summary dbdump.Summary) (importPlan, error) {
	plan := importPlan{Settings: summary.Settings, Notes: summary.Notes}
	if d.grant.Provision != dbdump.Redis {
		plan.Notes = append(plan.Notes, d.compareTables(ctx, summary))
	}
	if d.grant.Part.Tool != "" {
		return plan, nil
	}
	logins, _ := d.logins() // the provisioner installs any that are missed, only later
	for _, login := range logins {
		for name := range strings.FieldsSeq(strings.ReplaceAll(login.Wishes["extensions"], ",", " ")) {
			if !slices.ContainsFunc(summary.Extensions, func(e dbdump.Extension) bool { return e.Name == name }) {
				summary.Extensions = append(summary.Extensions, dbdump.Extension{Name: name})
			}
		}
	}
	rows, err := d.psql(ctx, "postgres", availableExtensionsSQL)
	if err != nil {
		return plan, fmt.Errorf("list the server's extensions: %w", err)
	}
	available := strings.Split(rows, "\n")
	for _, e := range summary.Extensions {
		switch trusted := slices.Contains(available, e.Name+"|t"); {
		case !trusted && !slices.Contains(available, e.Name+"|f"):
			plan.Notes = append(plan.Notes, fmt.Sprintf("skipped the extension %s, which the image of %s lacks", e.Name, d.part.Provider))
		case trusted || slices.Contains(d.grant.Extensions, e.Name):
			plan.Extensions = append(plan.Extensions, plannedExtension{e, trusted})
		default:
			plan.Notes = append(plan.Notes, fmt.Sprintf(`skipped the extension %s, which the setting "extensions" of %s does not allow`, e.Name, d.part.Provider))
		}
	}
	return plan, nil
}

// compareTables lets the operator notice a dump of one table, or of the schema alone.
func (d databaseStream) compareTables(ctx context.Context, summary dbdump.Summary) string {
	note := fmt.Sprintf("tables in the dump: %d", summary.Tables)
	if !summary.HasRows {
		note += ", without rows"
	}
	present, err := d.countTables(ctx)
	if err != nil { // the database may not exist yet, or its provider may be too old
		return note
	}
	return note + "; in the database that it replaces: " + present
}

func (d databaseStream) countTables(ctx context.Context) (string, error) {
	if d.grant.Part.Tool == "" {
		return d.psql(ctx, d.part.Name, countTablesSQL)
	}
	var out strings.Builder
	err := d.exec(ctx, nil, &out, d.grant.Part.Tool, databasetool.Tables, d.part.Name)
	return strings.TrimSpace(out.String()), err
}

// useUpload stages a database from the command's upload. For any other command, the upload has been used, and is deleted.
func (t *task) useUpload(ctx context.Context, kind string) error {
	if len(t.Parts) != 1 {
		return command.Refuse(command.Malformed, "an import has one database, got %d", len(t.Parts))
	}
	d := databaseCopier{task: t, part: t.Parts[0].BackupPart, id: t.partID(0)}
	dir, err := d.uploadDirectory(t.Upload)
	if err != nil {
		return err
	}
	if kind != command.RestoreStage.Name {
		os.RemoveAll(dir) // a failure must not prevent a revert, and the upload expires anyway
		return nil
	}
	var plan importPlan
	script, err := openScript(dir)
	if err == nil {
		defer script.file.Close()
		err = files.ReadJSON(filepath.Join(dir, uploadPlan), &plan)
	}
	if err != nil {
		return fmt.Errorf("the dump is no longer on %s; repeat the import: %w", t.Node, err)
	}
	// A full disk would stop the server for every module. MySQL loads later, during the swap, and relies on the estimate.
	return whileSpaceLasts(ctx, t.providerDirectory(d.part.Provider), loadFactor*script.size, func(ctx context.Context) error {
		if tool := t.Parts[0].Tool; tool != "" {
			return d.exec(ctx, script, io.Discard, tool, databasetool.Stage, d.part.Name, toolCopier{d, tool}.restoreID())
		}
		return d.loadScript(ctx, plan, script)
	})
}

// loadScript loads a converted dump into a new PostgreSQL database.
func (d databaseCopier) loadScript(ctx context.Context, plan importPlan, script io.Reader) error {
	locale, err := d.icuLocale(ctx)
	if err != nil {
		return err
	}
	owner, err := d.psql(ctx, "postgres", createRestoredSQL, "icu="+locale)
	if err != nil {
		return err
	}
	if owner == "" {
		return errors.New("the database does not exist yet; run mesh deploy " + d.Module)
	}
	restored := d.restoredName()
	for _, e := range plan.Extensions {
		_, err := d.psql(ctx, restored, createExtensionSQL, "owner="+owner, "name="+e.Name, "schema="+e.Schema, "trusted="+strconv.FormatBool(e.Trusted))
		if err != nil {
			return fmt.Errorf("install the extension %s: %w", e.Name, err)
		}
	}
	if _, err := d.psql(ctx, restored, configureLoaderSQL+grantConfigSQL, "owner="+owner); err != nil {
		return err
	}
	err = d.exec(ctx, script, io.Discard, "psql", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--username="+restored, "--dbname="+restored, "--file=-")
	if err != nil {
		return err
	}
	_, _ = d.psqlAsLoader(ctx, "RESET search_path; ANALYZE;") // the data is complete without statistics
	if _, err := d.psql(ctx, restored, revokeConfigSQL, "owner="+owner); err != nil {
		return err
	}
	if err := d.applySettings(ctx, plan.Settings); err != nil {
		return err
	}
	return d.administer(ctx, `DROP ROLE :"restored";`)
}

// scriptReader records how much of an upload has been read.
type scriptReader struct {
	file                *os.File
	size, read, percent int64
}

func openScript(dir string) (*scriptReader, error) {
	name := filepath.Join(dir, uploadScript)
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return &scriptReader{file: file, size: max(1, info.Size())}, nil
}

func (r *scriptReader) Read(p []byte) (int, error) {
	n, err := r.file.Read(p)
	r.read += int64(n)
	if percent := 100 * r.read / r.size; percent > r.percent {
		dir := filepath.Dir(r.file.Name())
		r.percent = percent
		_ = os.WriteFile(filepath.Join(dir, uploadProgress), fmt.Appendln(nil, percent), 0o600) // only for display
	}
	return n, err
}
