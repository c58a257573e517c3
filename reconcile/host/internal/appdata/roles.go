package appdata

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

// A dump names roles in its grants and row security policies, but does not contain them.
const (
	// listRolesSQL omits the provider's roles, which it recognises by their comment and must create itself.
	listRolesSQL = `
SELECT json_agg(DISTINCT rolname) FROM pg_roles r, pg_shdepend s, pg_database d
WHERE datname = :'live' AND s.refobjid = r.oid AND s.deptype IN ('a', 'r')
  AND (s.dbid = d.oid OR (s.classid = 'pg_database'::regclass AND s.objid = d.oid))
  AND r.oid <> d.datdba AND coalesce(shobj_description(r.oid, 'pg_authid'), '') NOT LIKE 'mesh %';`
	missingRolesSQL = ` FROM json_array_elements_text(:'roles') missing WHERE missing NOT IN (SELECT rolname FROM pg_roles)`
	createRolesSQL  = `SELECT pg_advisory_lock(hashtext('mesh roles')) \gset
SELECT quote_ident(missing)` + missingRolesSQL + `;
SELECT format('CREATE ROLE %I NOLOGIN', missing)` + missingRolesSQL + ` \gexec`
)

func (d databaseCopier) listRoles(ctx context.Context) (roles []string, _ error) {
	out, err := d.psql(ctx, "postgres", listRolesSQL)
	if err != nil {
		return nil, err
	}
	if out == "" {
		return nil, nil
	}
	err = json.Unmarshal([]byte(out), &roles)
	return roles, err
}

// createRoles adds the backup's roles that the server lacks. They cannot log in, because an operator may have dropped one on purpose.
func (d databaseCopier) createRoles(ctx context.Context) error {
	if len(d.part.Roles) == 0 {
		return nil
	}
	roles, err := json.Marshal(d.part.Roles)
	if err != nil {
		return err
	}
	created, err := d.psql(ctx, "postgres", createRolesSQL, "roles="+string(roles))
	if err != nil {
		return err
	}
	if created != "" {
		d.notes = append(d.notes, fmt.Sprintf("created the roles %s for %s; to let one log in, run ALTER ROLE … LOGIN PASSWORD as the superuser",
			strings.ReplaceAll(created, "\n", ", "), d.part))
	}
	return nil
}
