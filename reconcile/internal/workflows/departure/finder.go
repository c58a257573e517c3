package departure

import (
	"context"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// finder gets objects from the extensions that own them, and selects those of one operator.
type finder struct {
	*extension.MethodContext
	operator string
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

// searchAudit runs a query that may use [auditViews], and returns the columns of a [match]. $1 is the operator, and args follow it.
func (f finder) searchAudit(ctx context.Context, sql string, args ...any) ([]match, error) {
	rows, err := f.Tx.Query(ctx, auditViews+sql+` ORDER BY 1, 2`, append([]any{f.operator}, args...)...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[match])
}

func (f finder) invitations(ctx context.Context) (found []match, _ error) {
	nodes, err := inventory.InvitedNodes(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		found = append(found, match{Name: node})
	}
	return found, nil
}

func (f finder) issuedCredentials(ctx context.Context) ([]match, error) {
	invited, err := signin.InvitedBy(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT name, '{}'::text[] FROM issued UNION SELECT unnest($2::text[]), '{}'`, invited)
}

// operatorGrants omits the operators whose tokens are listed.
func (f finder) operatorGrants(ctx context.Context) ([]match, error) {
	grants, err := iam.OperatorGrantsBy(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT name, ARRAY[role, coalesce(scope, '')] FROM jsonb_to_recordset($2) g(name text, role text, scope text)
WHERE name NOT IN (SELECT name FROM issued)`, grants)
}

func (f finder) groupGrants(ctx context.Context) (found []match, _ error) {
	grants, err := iam.GroupGrantsBy(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	for _, g := range grants {
		found = append(found, match{g.Group, []string{g.Role, g.Scope}})
	}
	return found, nil
}

var urlAuthority = regexp.MustCompile(`://([^/?#]*)`)

func (f finder) webhooks(ctx context.Context) (found []match, _ error) {
	webhooks, err := events.WebhooksAddedBy(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	for _, w := range webhooks {
		var host string
		if parts := urlAuthority.FindStringSubmatch(w.URL); parts != nil {
			host = parts[1]
		}
		found = append(found, match{w.ID, []string{w.Format, host}})
	}
	return found, nil
}

func (f finder) ownVariables(ctx context.Context) ([]match, error) {
	variables, err := secrets.Variables(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT owner, array_agg(name ORDER BY name) FROM jsonb_to_recordset($2) v(owner text, name text, "by" text) WHERE v.by = $1 GROUP BY owner`, variables)
}

// knownVariables counts each secret value that is older than a call, because the audit log names the module but not the variable.
func (f finder) knownVariables(ctx context.Context) ([]match, error) {
	variables, err := secrets.Variables(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT owner, array_agg(DISTINCT name) FROM jsonb_to_recordset($2) v(owner text, name text, plain boolean, "by" text, changed timestamptz)
JOIN calls ON module = split_part(owner, ' ', 1) AND changed < at + interval '1 second'
WHERE NOT plain AND v.by <> $1
  AND (method IN ('config/get', 'tunnels/exec', 'resources/exec') OR (method = 'config/change' AND v.by = '')) GROUP BY owner`, variables)
}

func (f finder) moduleSecrets(ctx context.Context) ([]match, error) {
	return f.searchAudit(ctx, `
SELECT module, ARRAY[max(at)::date::text] FROM calls
WHERE method IN ('secrets/give', 'tunnels/exec', 'resources/exec', 'tunnels/copy') GROUP BY module`)
}

func (f finder) buildSecrets(ctx context.Context) (found []match, _ error) {
	names, err := builds.BuildSecretsSetBy(ctx, f.Tx, f.operator)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		found = append(found, match{Name: name})
	}
	return found, nil
}

// repositorySecrets takes a secret to be from the last call that started before it was stored, because the audit log does not name
// the repository.
func (f finder) repositorySecrets(ctx context.Context) ([]match, error) {
	secrets, err := builds.RepositorySecrets(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT url, ARRAY[purpose, kind] FROM jsonb_to_recordset($2) s(url text, purpose text, kind text, given timestamptz)
WHERE $1 = (SELECT caller FROM mesh.audit_records
  WHERE method = 'repositories/' || purpose AND outcome = 'DONE' AND at <= given ORDER BY number DESC LIMIT 1)`, secrets)
}

func (f finder) registryLogins(ctx context.Context) ([]match, error) {
	users, err := builds.RegistryUsers(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT host, ARRAY[username] FROM jsonb_each_text($2) l(host, username)
WHERE $1 = (SELECT caller FROM mesh.audit_records
  WHERE method = 'registries/login' AND outcome = 'DONE' AND 'registry/' || host = ANY(resources) ORDER BY number DESC LIMIT 1)`, users)
}

// routePasswords counts each password of a module, because the audit log names the module but not the route, and nothing for previews.
func (f finder) routePasswords(ctx context.Context) ([]match, error) {
	passwords, _, err := inventory.Passwords(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT target, ARRAY[max(at)::date::text, p.user, coalesce(host, ''), coalesce(path, ''), (previews IS TRUE)::text]
FROM jsonb_to_recordset($2) p(target text, previews boolean, host text, path text, "user" text)
JOIN mesh.audit_records ON CASE WHEN previews THEN resources = '{}' ELSE 'module/' || target = ANY(resources) END
WHERE caller = $1 AND method = 'routes/protect' AND outcome = 'DONE' GROUP BY target, p.user, host, path, previews`, passwords)
}

func (f finder) databaseLogins(ctx context.Context) ([]match, error) {
	provisions, err := inventory.DatabaseProvisions(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	return f.searchAudit(ctx, `
SELECT module, ARRAY[max(at)::date::text, coalesce(provision, 'NAME')]
FROM calls LEFT JOIN jsonb_array_elements_text($2::jsonb->module) provision ON true
WHERE method = 'tunnels/database' GROUP BY module, provision`, provisions)
}

func (f finder) recoveryKey(ctx context.Context) (found []match, _ error) {
	creator, err := backup.RecoveryKeyCreator(ctx, f.Tx)
	if err != nil {
		return nil, err
	}
	if creator == f.operator {
		found = append(found, match{Name: "key"})
	}
	return found, nil
}

func (f finder) backupTarget(ctx context.Context) ([]match, error) {
	return f.searchAudit(ctx, `
SELECT 'target', '{}'::text[] FROM (
  SELECT caller, method FROM mesh.audit_records WHERE method IN ('backups/setTarget', 'backups/removeTarget') AND outcome = 'DONE'
  ORDER BY number DESC LIMIT 1) last WHERE caller = $1 AND method = 'backups/setTarget'`)
}
