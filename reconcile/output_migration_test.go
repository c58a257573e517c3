package reconcile_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
)

// The CLI's TestApplicationOutputNeedsThePermissionForLogs covers reports, releases and events.
func TestMigrationsRemoveOutputFromStoredMessages(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	tx, err := m.Pool.Begin(t.Context())
	failOn(t, err)
	defer tx.Rollback(t.Context()) //nolint:errcheck // the rows must stay hidden from the controller
	_, err = tx.Exec(t.Context(), strings.NewReplacer(
		"TEXT", `E'unhealthy; last output: "SECRET"\nSECRET'`,
		"JSON", `'{"message": "unhealthy; output: \"SECRET\"\nSECRET"}'`,
	).Replace(`
SET LOCAL search_path = mesh;
SET LOCAL session_replication_role = replica; -- skips the foreign keys
INSERT INTO webhook_deliveries (webhook, event, subject, body) VALUES ('chat', 'event', 'node/gone', JSON);
INSERT INTO idempotency (caller, key, method, request, answer) VALUES ('anna', 'key', 'method', '', JSON);
INSERT INTO deferred_pushes (node, reserved, release, message, failure) VALUES ('gone', 1, 1, TEXT, JSON);
INSERT INTO commands (id, node, kind, not_after, timeout, message, result) VALUES ('id', 'gone', 'kind', now(), '1 s', TEXT, 'SECRET');
INSERT INTO node_health (node, healthy, cause) VALUES ('gone', false, TEXT);
INSERT INTO fleet_drift (node, what) VALUES ('gone', TEXT);
INSERT INTO rollouts (id, by, state, message, soak) VALUES ('id', 'anna', 'paused', TEXT, '1 s');
INSERT INTO automatic_attempts (module, action, revision, failures, error) VALUES ('web', 'deploy', '1', 1, TEXT)`))
	failOn(t, err)
	for _, migration := range m.Host.Migrations() {
		if strings.HasSuffix(migration.Name, "_remove_output") {
			_, err := tx.Exec(t.Context(), migration.SQL)
			failOn(t, err)
		}
	}
	for table, columns := range map[string]string{
		"webhook_deliveries": "body->>'message'",
		"idempotency":        "answer->>'message'",
		"deferred_pushes":    "message, nullif(failure->>'message', message)",
		"commands":           "message, result",
		"node_health":        "cause",
		"fleet_drift":        "what",
		"rollouts":           "message",
		"automatic_attempts": "error",
	} {
		got, err := store.Value[string](t.Context(), tx, "read "+table, `SELECT string_agg(concat(`+columns+`), '') FROM `+table)
		if got != "unhealthy" || err != nil {
			t.Errorf("%s = %q, %v; want only the message", table, got, err)
		}
	}
}
