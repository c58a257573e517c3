package departure

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// search finds one sort of leftover.
type search struct {
	kind string
	// inCatalogue marks a search of tables that exist only once a catalogue has started.
	inCatalogue bool
	// sql takes the operator's name, and returns the columns of a [match].
	sql      string
	describe func(match) (message, fix string)
}

type match struct {
	Name    string
	Details []string
}

func (s search) run(ctx context.Context, q extension.Queryer, operator string) ([]api.Leftover, error) {
	rows, err := q.Query(ctx, auditViews+s.sql+` ORDER BY 1, 2`, operator)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Leftover, error) {
		m, err := pgx.RowToStructByPos[match](row)
		if err != nil {
			return api.Leftover{}, err
		}
		message, fix := s.describe(m)
		return api.Leftover{Kind: s.kind, Name: m.Name, Message: message, Fix: fix}, nil
	})
}

// auditViews defines the operator's calls on modules, and the other operators whose present token it has issued. PostgreSQL
// evaluates only the one that a search uses.
const auditViews = `
WITH calls AS (
  SELECT method, split_part(resource, '/', 2) AS module, at FROM mesh.audit_records, unnest(resources) resource
  WHERE caller = $1 AND outcome = 'DONE' AND resource LIKE 'module/%'),
issued AS (
  SELECT name FROM mesh.operators JOIN (
    SELECT DISTINCT ON (resource) resource, caller FROM mesh.audit_records, unnest(resources) resource
    WHERE method IN ('operators/add', 'operators/token') AND outcome = 'DONE' ORDER BY resource, number DESC) last ON resource = 'operator/' || name
  WHERE caller = $1 AND name <> $1)
`

var searches = []search{
	{
		kind:     "invitation",
		sql:      `SELECT node, '{}'::text[] FROM mesh.invitations WHERE invited_by = $1 AND broker IS NULL AND expires_at > mesh.mesh_now()`,
		describe: func(match) (string, string) { return "invited this node; the removal ends the invitation", "" },
	},
	{
		kind: "operator",
		sql: `SELECT name, '{}'::text[] FROM issued UNION SELECT name, '{}' FROM mesh.signin_passwords
JOIN mesh.operators ON (name, token_sha256) = (operator, operator_token) WHERE invited_by = $1 AND name <> $1`,
		describe: func(m match) (string, string) {
			return "issued its token or password link", "mesh operator token " + m.Name + " --out FILE, or mesh operator rm " + m.Name
		},
	},
	{
		kind: "role",
		sql: `SELECT operator, ARRAY[role, scope] FROM mesh.grants
WHERE granted_by = $1 AND operator <> $1 AND operator NOT IN (SELECT operator FROM mesh.group_members UNION SELECT name FROM issued)`,
		describe: describeGrant("operator", "mesh operator revoke"),
	},
	{
		kind:     "role",
		sql:      `SELECT group_name, ARRAY[role, scope] FROM mesh.group_grants WHERE granted_by = $1`,
		describe: describeGrant("group", "mesh oidc revoke"),
	},
	{
		kind: "webhook",
		sql:  `SELECT id, ARRAY[format, coalesce(substring(url FROM '://([^/?#]*)'), '')] FROM mesh.webhooks WHERE created_by = $1`,
		describe: func(m match) (string, string) {
			return "added it, for " + strings.Join(m.Details, " at "), "mesh webhook rm " + m.Name
		},
	},
	{
		kind: "variable",
		sql: `SELECT owner, array_agg(key ORDER BY key) FROM mesh.configs JOIN mesh.current_configs USING (owner, revision), jsonb_each(variables)
WHERE value->>'by' = $1 GROUP BY owner`,
		describe: func(m match) (string, string) {
			names := strings.Join(m.Details, " ")
			return "set " + names, "mesh config set " + configArguments(m.Name) + " NAME, or mesh config unset " + configArguments(m.Name) + " " + names
		},
	},
	{
		// The audit log names the module but not the variable, so each secret value that is older than the call counts.
		kind: "variable",
		sql: `SELECT owner, array_agg(DISTINCT key) FROM mesh.configs JOIN mesh.current_configs USING (owner, revision)
CROSS JOIN jsonb_each(variables) JOIN calls ON module = split_part(owner, ' ', 1) AND (value->>'changed')::timestamptz < at + interval '1 second'
WHERE NOT value ? 'plain' AND value->>'by' IS DISTINCT FROM $1
  AND (method IN ('config/get', 'tunnels/exec', 'resources/exec') OR (method = 'config/change' AND NOT value ? 'by')) GROUP BY owner`,
		describe: func(m match) (string, string) {
			return "may know " + strings.Join(m.Details, " "), "mesh config set " + configArguments(m.Name) + " NAME --deploy  # with a new value for each"
		},
	},
	{
		kind: "secret",
		sql: `SELECT module, ARRAY[max(at)::date::text] FROM calls
WHERE method IN ('secrets/give', 'tunnels/exec', 'resources/exec', 'tunnels/copy') GROUP BY module`,
		describe: func(m match) (string, string) {
			return "gave it a secret or entered its containers, last on " + m.Details[0],
				"mesh secret ls " + m.Name + ", then mesh secret rotate or mesh secret give for each"
		},
	},
	{
		kind: "secret",
		sql:  `SELECT DISTINCT name, '{}'::text[] FROM mesh.build_secrets WHERE set_by = $1`,
		describe: func(m match) (string, string) {
			return "set this build secret", "mesh repo secret set URL " + shellword.Quote(m.Name)
		},
	},
	{
		// The audit log does not name the repository. A secret is from the last call that started before it was stored.
		kind: "repository", inCatalogue: true,
		sql: `SELECT url, ARRAY[purpose, kind] FROM catalogue.secrets JOIN catalogue.repositories r ON r.id = repository_id
WHERE $1 = (SELECT caller FROM mesh.audit_records
  WHERE method = 'repositories/' || purpose AND outcome = 'DONE' AND at <= given_at ORDER BY number DESC LIMIT 1)`,
		describe: describeRepositorySecret,
	},
	{
		kind: "registry",
		sql: `SELECT host, ARRAY[username] FROM mesh.registry_logins
WHERE $1 = (SELECT caller FROM mesh.audit_records
  WHERE method = 'registries/login' AND outcome = 'DONE' AND 'registry/' || host = ANY(resources) ORDER BY number DESC LIMIT 1)`,
		describe: func(m match) (string, string) {
			return "stored the login of " + m.Details[0], "mesh registry login " + m.Name + " --user USER, or mesh registry logout " + m.Name
		},
	},
	{
		// The audit log names the module but not the route, and nothing for previews.
		kind: "route",
		sql: `SELECT target, ARRAY[max(at)::date::text, username, host, path, previews::text] FROM mesh.operator_passwords p
JOIN mesh.audit_records ON CASE WHEN previews THEN resources = '{}' ELSE 'module/' || target = ANY(resources) END
WHERE caller = $1 AND method = 'routes/protect' AND outcome = 'DONE' AND NOT removed GROUP BY p.id, target, username, host, path, previews`,
		describe: describeRoutePassword,
	},
	{
		kind: "database",
		sql: `SELECT module, ARRAY[max(at)::date::text, coalesce(provision, 'NAME')] FROM calls LEFT JOIN mesh.databases USING (module)
WHERE method = 'tunnels/database' GROUP BY module, provision`,
		describe: func(m match) (string, string) {
			return "read its login, last on " + m.Details[0], "mesh secret rotate " + m.Name + " " + m.Details[1] + " && mesh deploy " + m.Name + " --keep-build"
		},
	},
	{
		kind: "backup",
		sql:  `SELECT 'key', '{}'::text[] FROM mesh.recovery_key WHERE made_by = $1`,
		describe: func(match) (string, string) {
			return "created the recovery key, which opens every backup", "mesh backup key --replace"
		},
	},
	{
		kind: "backup",
		sql: `SELECT 'target', '{}'::text[] FROM (
  SELECT caller, method FROM mesh.audit_records WHERE method IN ('backups/setTarget', 'backups/removeTarget') AND outcome = 'DONE'
  ORDER BY number DESC LIMIT 1) last WHERE caller = $1 AND method = 'backups/setTarget'`,
		describe: func(match) (string, string) {
			return "chose it, and had its credentials and the recovery key", "mesh backup key --replace  # with a new target"
		},
	},
}

func describeGrant(holder, revoke string) func(match) (string, string) {
	return func(m match) (string, string) {
		grant := api.Grant{Role: m.Details[0], Scope: m.Details[1]}
		fix := revoke + " " + shellword.Quote(m.Name) + " " + grant.Role
		if grant.Scope != "" {
			fix += " --on " + shellword.Quote(grant.Scope)
		}
		return "granted " + grant.String() + " to this " + holder, fix
	}
}

func describeRepositorySecret(m match) (message, fix string) {
	url := shellword.Quote(m.Name)
	switch purpose, kind := m.Details[0], m.Details[1]; {
	case purpose == pki.RepositoryHook:
		return "set the secret of its incoming webhook", "mesh repo hook " + url + " --rotate"
	case kind == api.CredentialSSHKey:
		return "set its SSH key", "mesh repo credential " + url + " --ssh-key FILE --known-hosts FILE"
	}
	return "set its token", "mesh repo credential " + url + " --token-file FILE"
}

func describeRoutePassword(m match) (message, fix string) {
	fix = "mesh route protect " + shellword.Quote(m.Name) + " --user " + shellword.Quote(m.Details[1])
	if host := m.Details[2]; host != "" {
		fix += " --host " + shellword.Quote(host)
	}
	if path := m.Details[3]; path != "" {
		fix += " --path " + shellword.Quote(path)
	}
	if previews := m.Details[4]; previews == "true" {
		fix += " --previews"
	}
	return "may know its password, and last set one on " + m.Details[0], fix + " --password-file FILE"
}

// configArguments returns the arguments of mesh config for a config's owner, which is MODULE or "MODULE previews".
func configArguments(owner string) string { return strings.Replace(owner, " ", " --", 1) }
