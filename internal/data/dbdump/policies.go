package dbdump

import (
	"fmt"
	"regexp"
	"slices"
)

const (
	// pgTable has the table's name as its group. Tables of one name in several schemas count as one.
	pgTable = `(?:` + pgName + `\.)?(` + pgName + `)`

	maxPolicyTables = 100_000
)

var (
	pgOneName    = regexp.MustCompile(pgName)
	pgRolePolicy = sqlPattern(`CREATE POLICY (` + pgName + `) ON ` + pgTable + `[^(]* TO (` + pgName + `(?:,\s*` + pgName + `)*)`)
	pgForce      = sqlPattern(`ALTER .*? ` + pgTable + ` FORCE ROW LEVEL SECURITY`)
)

// convertPolicy removes the roles that this server lacks from a row policy, and reports whether the statement stays. A table's owner
// is exempt from its policies unless they are forced. In that case, a missing one would hide or expose rows.
func (c *postgresConverter) convertPolicy(s *statement) (keep bool, _ error) {
	var table string
	if match := pgForce.FindSubmatch(s.code); match != nil {
		table, keep = unquote(match[1]), true
		c.forced[table] = true
	} else if match := pgRolePolicy.FindSubmatch(s.code); match != nil {
		roles, end := match[3], len(match[0])
		for _, role := range pgOneName.FindAll(roles, -1) {
			if slices.Contains([]string{c.owner, "public", "current_user"}, unquote(role)) {
				s.text = slices.Concat(s.text[:end-len(roles)], role, s.text[end:])
				return true, nil
			}
		}
		table = unquote(match[2])
		c.lostPolicy[table] = true
		c.note(fmt.Sprintf("skipped the policy %.70s, which is for the role %.70s", match[1], roles))
	} else {
		return true, nil
	}
	switch {
	case len(c.forced)+len(c.lostPolicy) > maxPolicyTables:
		return false, fmt.Errorf("the dump has row security on more than %d tables", maxPolicyTables)
	case c.forced[table] && c.lostPolicy[table]:
		return false, fmt.Errorf("line %d of the dump: table %s forces row security, and has a policy for another role; "+
			"change the policy's role to CURRENT_USER if it is for the application, or else remove it", s.line, table)
	}
	return keep, nil
}
