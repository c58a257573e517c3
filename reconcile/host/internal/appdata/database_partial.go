package appdata

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
)

// maxNamedFailures limits each list of what a partial load has left out.
const maxNamedFailures = 20

// listChecksSQL prints the loader's own [checkConstraint] list. Dropping or adding one also covers the tables that inherit it.
const listChecksSQL = `
SELECT coalesce(json_agg(json_build_object('name', quote_ident(conname), 'definition', pg_get_constraintdef(c.oid),
  'object', CASE conrelid WHEN 0 THEN 'DOMAIN ' || contypid::regtype ELSE 'TABLE ' || conrelid::regclass END) ORDER BY c.oid), '[]')
FROM pg_constraint c LEFT JOIN pg_class r ON r.oid = conrelid LEFT JOIN pg_type t ON t.oid = contypid
WHERE contype = 'c' AND coninhcount = 0 AND pg_has_role(coalesce(relowner, typowner), 'USAGE');`

// tolerantRestore runs pg_restore, and appends its errors to the file $0. Exit code 1 means that some statements failed.
const tolerantRestore = `LC_ALL=C pg_restore --no-owner --no-privileges "$@" 2>>"$0"; [ $? -le 1 ]`

// restoreFailure matches an error of pg_restore, or the first line of the statement that caused it.
var restoreFailure = regexp.MustCompile(`(?m)^(?:pg_restore: error: (?:could not execute query: )?(.*)|Command was: (.*))$`)

type checkConstraint struct{ Name, Definition, Object string }

func (c checkConstraint) alter(action string) string {
	return fmt.Sprintf("ALTER %s %s CONSTRAINT %s", c.Object, action, c.Name)
}

// partialLoader loads as much of a dump as it can. A check constraint is part of its table's definition, and one row that fails it
// would lose the table's other rows. Those constraints are therefore absent while the rows are loaded.
type partialLoader struct{ database databaseCopier }

func offerPartial(loadErr error) error {
	return fmt.Errorf("%w; if the dump itself fails, mesh backup restore --partial restores its rows", loadErr)
}

// load is a [loader].
func (l partialLoader) load(ctx context.Context, options ...string) error {
	d := l.database
	log := "/tmp/" + d.restoredName() + "-" + rand.Text()
	defer d.removeFiles(ctx, log)
	restore := slices.Clip(append([]string{"sh", "-c", tolerantRestore, log}, options...))
	if err := d.pipeDump(ctx, false, append(restore, "--section=pre-data")...); err != nil {
		return err
	}
	if _, err := d.psqlAsLoader(ctx, lendSearchPathSQL); err != nil {
		return err
	}
	checks, err := l.dropChecks(ctx)
	if err != nil {
		return err
	}
	if err := d.pipeDump(ctx, true, append(restore, "--section=data", "--section=post-data")...); err != nil {
		return err
	}
	if err := l.reportFailures(ctx, log); err != nil {
		return err
	}
	if err := l.restoreChecks(ctx, checks); err != nil {
		return err
	}
	_, err = d.psqlAsLoader(ctx, resetSearchPathSQL)
	return err
}

func (l partialLoader) dropChecks(ctx context.Context) ([]checkConstraint, error) {
	listed, err := l.database.psqlAsLoader(ctx, listChecksSQL)
	if err != nil {
		return nil, err
	}
	var checks []checkConstraint
	if err := json.Unmarshal([]byte(listed), &checks); err != nil {
		return nil, fmt.Errorf("list the check constraints: %w", err)
	}
	dropped, _, err := l.tryEach(ctx, checks, func(c checkConstraint) string { return c.alter("DROP") })
	return dropped, err
}

func (l partialLoader) restoreChecks(ctx context.Context, checks []checkConstraint) error {
	added, missing, err := l.tryEach(ctx, checks, func(c checkConstraint) string { return c.alter("ADD") + " " + c.Definition + " NOT VALID" })
	if err != nil {
		return err
	}
	l.report("lacks the constraints", missing)
	_, violated, err := l.tryEach(ctx, added, func(c checkConstraint) string { return c.alter("VALIDATE") })
	if err != nil {
		return err
	}
	l.report("has rows that violate these constraints, which now apply only to new and changed rows", violated)
	return nil
}

// tryEach runs a statement for each constraint. It returns those for which that worked, and the names of the others.
func (l partialLoader) tryEach(
	ctx context.Context, checks []checkConstraint, statement func(checkConstraint) string,
) (done []checkConstraint, failed []string, _ error) {
	var script strings.Builder
	for i, check := range checks {
		script.WriteString(tryStatement(statement(check), strconv.Itoa(i)))
	}
	out, err := l.database.psqlAsLoader(ctx, "\\unset ON_ERROR_STOP\n"+script.String())
	if err != nil {
		return nil, nil, err
	}
	labels := strings.Fields(out)
	for i, check := range checks {
		if slices.Contains(labels, strconv.Itoa(i)) {
			failed = append(failed, check.Name+" on "+check.Object)
		} else {
			done = append(done, check)
		}
	}
	return done, failed, nil
}

func (l partialLoader) reportFailures(ctx context.Context, log string) error {
	var text strings.Builder
	if err := l.database.exec(ctx, nil, &text, "cat", log); err != nil {
		return err
	}
	var failures []string
	for _, match := range restoreFailure.FindAllStringSubmatch(text.String(), -1) {
		if statement := match[2]; statement != "" && len(failures) > 0 {
			failures[len(failures)-1] += fmt.Sprintf(" (%.200s)", statement)
		} else {
			failures = append(failures, fmt.Sprintf("%.200s", match[1]))
		}
	}
	l.report("lacks what these errors prevented", failures)
	return nil
}

func (l partialLoader) report(problem string, items []string) {
	if d := l.database; len(items) > 0 {
		d.leftOut = append(d.leftOut, fmt.Sprintf("%s %s: %s", d.part, problem, shortlist.Join(items, ", ", maxNamedFailures)))
	}
}
