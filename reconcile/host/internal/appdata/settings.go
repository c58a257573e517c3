package appdata

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
)

// databaseSetting matches ALTER DATABASE … SET as pg_dump prints it. Its groups are the setting's name and value.
var databaseSetting = regexp.MustCompile(`(?m)^ALTER DATABASE ` + sqlName + ` SET "?([\w.]+)"? TO ((?:E?'[^']*'|, )+);$`)

// readSchema returns the dump as a script without data, which starts by creating the database.
func (d databaseCopier) readSchema(ctx context.Context) (string, error) {
	if script, ok := d.readPrefetchedHead(ctx, "--create", "--schema-only"); ok {
		return script, nil
	}
	file := "/tmp/" + d.restoredName() + "-" + rand.Text()
	defer d.removeFiles(ctx, file)
	if err := d.pipeDump(ctx, false, "pg_restore", "--no-owner", "--create", "--schema-only", "--file="+file); err != nil {
		return "", err
	}
	var script strings.Builder
	err := d.exec(ctx, nil, &script, "cat", file)
	return script.String(), err
}

// restoreSettings applies the dump's database settings and grants with the owner's permissions, and notes those that the server refuses.
// pg_restore would apply them only to a database of the original name.
func (d databaseCopier) restoreSettings(ctx context.Context, script string) error {
	if d.FromModule == "" { // another module's readers get no access
		if err := d.applyPrivileges(ctx, entriesOfType(script, "ACL")); err != nil {
			return err
		}
	}
	return d.applySettings(ctx, entriesOfType(script, "DATABASE PROPERTIES"))
}

func (d databaseCopier) applySettings(ctx context.Context, header string) error {
	script := settingsScript(d.restoredName(), header)
	if script == "" {
		return nil
	}
	refused, err := d.psqlAsLoader(ctx, "\\unset ON_ERROR_STOP\n"+script)
	if names := strings.Fields(refused); len(names) > 0 {
		d.notes = append(d.notes, fmt.Sprintf("the owner of %s cannot set %s; as the superuser, run ALTER DATABASE … SET again", d.part, strings.Join(names, ", ")))
	}
	return err
}

// settingsScript prints the name of each setting that fails.
func settingsScript(database, header string) string {
	var script strings.Builder
	for _, match := range databaseSetting.FindAllStringSubmatch(header, -1) {
		statement := fmt.Sprintf(`ALTER DATABASE "%s" SET "%s" TO %s`, database, match[1], match[2])
		script.WriteString(tryStatement(statement, match[1]))
	}
	return script.String()
}
