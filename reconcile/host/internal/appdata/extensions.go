package appdata

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

// sqlName matches an identifier as pg_dump prints it. It excludes the bytes that could make psql see its end elsewhere.
const sqlName = `(?:[a-z_][a-z0-9_]*|"(?:[^"\x00\x{FFFD}]|"")+")`

var (
	// These match lines of pg_restore --list.
	schemaEntry           = regexp.MustCompile(`^\d+; \d+ \d+ SCHEMA `)
	extensionEntry        = regexp.MustCompile(`^\d+; \d+ \d+ EXTENSION `)
	extensionCommentEntry = regexp.MustCompile(`^\d+; 0 0 COMMENT - EXTENSION (\S+)`)

	// createStatement matches the only statements of a dump that run in a superuser's session. Its group is the
	// extension's name.
	createStatement = regexp.MustCompile(`(?m)^CREATE (?:SCHEMA|EXTENSION IF NOT EXISTS (` + sqlName + `) WITH SCHEMA) ` + sqlName + `;$`)
)

// A dump contains the rows of the extensions' configuration tables, such as PostGIS's spatial_ref_sys. The owner may
// write to those tables only while the dump is loaded.
const (
	configTablesSQL = `
FROM pg_extension e JOIN pg_class c ON c.oid = ANY (e.extconfig) WHERE pg_get_userbyid(c.relowner) <> :'owner' \gexec`
	grantConfigSQL  = `SELECT format('GRANT %s ON %s TO %I', CASE c.relkind WHEN 'S' THEN 'UPDATE' ELSE 'INSERT' END, c.oid::regclass, :'owner')` + configTablesSQL
	revokeConfigSQL = `SELECT format('REVOKE ALL ON %s FROM %I', c.oid::regclass, :'owner')` + configTablesSQL
)

// loadWithExtensions loads a dump with extensions that only a superuser may install. It first creates the dump's schemas
// and extensions, in the dump's order, which has each extension after those that it requires.
func (d databaseCopier) loadWithExtensions(ctx context.Context, restore loader, owner string) error {
	// pg_restore takes a selection of entries only from a file, and its input is the dump.
	file := "/tmp/" + d.restoredName() + "-" + rand.Text()
	list, output := file+".list", file+".out"
	defer d.removeFiles(ctx, list, output)
	contents, err := d.readDump(ctx, output, "--list")
	if err != nil {
		return err
	}
	first, rest := d.splitContents(contents)
	if err := d.writeFile(ctx, list, first); err != nil {
		return err
	}
	script, err := d.readDump(ctx, output, "--use-list="+list)
	if err != nil {
		return err
	}
	if _, err := d.psql(ctx, d.restoredName(), d.installScript(script)+grantConfigSQL, "owner="+owner); err != nil {
		return fmt.Errorf("install extensions: %w", err)
	}
	if err := d.writeFile(ctx, list, rest); err != nil {
		return err
	}
	if err := restore(ctx, append(d.loadOptions(owner), "--use-list="+list)...); err != nil {
		return err
	}
	_, err = d.psql(ctx, d.restoredName(), revokeConfigSQL, "owner="+owner)
	return err
}

// splitContents divides a dump's table of contents into its schemas and extensions, and the entries to load after them.
func (d databaseCopier) splitContents(contents string) (first, rest string) {
	var before, after strings.Builder
	for entry := range strings.Lines(contents) {
		comment := extensionCommentEntry.FindStringSubmatch(entry)
		switch {
		case schemaEntry.MatchString(entry), extensionEntry.MatchString(entry):
			before.WriteString(entry)
		case comment != nil && d.installedBySuperuser(comment[1]): // only an extension's owner may comment on it
		default:
			after.WriteString(entry)
		}
	}
	return before.String(), after.String()
}

// installScript returns the dump's statements that create schemas and extensions, each run as its former owner.
func (d databaseCopier) installScript(dump string) string {
	var script strings.Builder
	for _, match := range createStatement.FindAllStringSubmatch(dump, -1) {
		if statement, extension := match[0], match[1]; d.installedBySuperuser(extension) {
			fmt.Fprintln(&script, statement)
		} else {
			fmt.Fprintln(&script, `SET ROLE :"owner";`, statement, "RESET ROLE;")
		}
	}
	return script.String()
}

func (d databaseCopier) installedBySuperuser(quotedExtension string) bool {
	return slices.Contains(d.part.Extensions, strings.Trim(quotedExtension, `"`))
}

// readDump returns what pg_restore prints from the start of the dump. The text goes through a file in the container,
// because Podman can drop the end of the output of a program that leaves input unread.
func (d databaseCopier) readDump(ctx context.Context, file string, options ...string) (string, error) {
	if text, ok := d.readPrefetchedHead(ctx, append(options, "--no-privileges")...); ok {
		return text, nil
	}
	if err := d.pgRestore(ctx, false, append(options, "--file="+file)...); err != nil {
		return "", err
	}
	var text strings.Builder
	err := d.exec(ctx, nil, &text, "cat", file)
	return text.String(), err
}

func (d databaseCopier) writeFile(ctx context.Context, name, text string) error {
	return d.exec(ctx, strings.NewReader(text), io.Discard, "sh", "-c", `cat >"$0"`, name)
}

func (d databaseCopier) removeFiles(ctx context.Context, names ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	_ = d.exec(ctx, nil, io.Discard, append([]string{"rm", "-f"}, names...)...) // they are small, and go with the container
}
