package appdata

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
)

var (
	// entryHeading matches the comment that pg_restore prints before each entry. Its group is the entry's type.
	entryHeading       = regexp.MustCompile(`(?m)^-- Name: .*; Type: ([A-Z ]+); Schema: .*$`)
	privilegeStatement = regexp.MustCompile(`(?m)^(?:GRANT|REVOKE|ALTER DEFAULT PRIVILEGES) .*;$`)
	onDatabase         = regexp.MustCompile(`^([A-Z, ]+ ON DATABASE )` + sqlName)
)

// entriesOfType returns the entries of a script from pg_restore whose type ends with suffix.
func entriesOfType(script, suffix string) string {
	var selected strings.Builder
	bodies := entryHeading.Split(script, -1)
	for i, heading := range entryHeading.FindAllStringSubmatch(script, -1) {
		if strings.HasSuffix(heading[1], suffix) {
			selected.WriteString(bodies[i+1])
		}
	}
	return selected.String()
}

// applyPrivileges repeats a dump's grants with the owner's permissions, and notes those that fail. The load omits them, because
// one missing role would fail it.
func (d databaseCopier) applyPrivileges(ctx context.Context, entries string) error {
	statements := privilegeStatement.FindAllString(entries, -1)
	var script strings.Builder
	for i, statement := range statements {
		script.WriteString(tryStatement(onDatabase.ReplaceAllString(statement, `${1}"`+d.restoredName()+`"`), strconv.Itoa(i)))
	}
	if len(statements) == 0 {
		return nil
	}
	out, err := d.psqlAsLoader(ctx, "\\unset ON_ERROR_STOP\n"+script.String())
	if err != nil {
		return err
	}
	var failed []string
	for number := range strings.FieldsSeq(out) {
		if i, err := strconv.Atoi(number); err == nil && i >= 0 && i < len(statements) {
			failed = append(failed, strings.TrimSuffix(statements[i], ";"))
		}
	}
	if len(failed) > 0 {
		d.notes = append(d.notes, fmt.Sprintf("%s lacks these permissions; as the superuser, create any missing role and run: %s", d.part, shortlist.Join(failed, "; ", 10)))
	}
	return nil
}

// tryStatement returns a script that prints label if the statement fails. The statement is in hexadecimal, so psql interprets none of it.
func tryStatement(statement, label string) string {
	return fmt.Sprintf("SELECT convert_from(decode('%x', 'hex'), 'UTF8') \\gexec\n\\if :ERROR\n\\echo %s\n\\endif\n", statement, label)
}
