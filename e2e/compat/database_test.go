//go:build compat

package compat

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// ledgerURL returns the connection URL of the "ledger" module, on the node with the given root directory.
func ledgerURL(t *testing.T, root string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "etc/ledger/postgresql.json"))
	must(t, err)
	var c schema.Credential
	must(t, json.Unmarshal(text, &c))
	return c.ConnectionURL("postgresql")
}

func canLogIn(url string) bool { return exec.Command("psql", "-c", "SELECT 1", url).Run() == nil }

// createPerNodeDatabase has the release create a database with rows, and returns its URL.
func (in *installation) createPerNodeDatabase() string {
	in.runMesh("assign", "ledger", "--node", node)
	in.runMesh("push", node)
	url := ledgerURL(in.t, filepath.Join(in.dir, "node"))
	testenv.Eventually(in.t, testenv.Timeout, "the database accepts the login", func() bool { return canLogIn(url) })
	in.runSQL(url, "CREATE TABLE entries AS SELECT generate_series(1, 10) n")
	return url
}

// checkReplicaJoinsPerNodeDatabase upgrades the provider, adds a replica on a second node, and removes the first.
func (in *installation) checkReplicaJoinsPerNodeDatabase(releasedURL string) {
	const query = "SELECT current_database(), sum(n) FROM entries"
	t, root := in.t, in.t.TempDir()
	in.deploy("postgres")
	assertEqual(t, "rows after the provider's upgrade", in.runSQL(releasedURL, query), "ledger_"+node+"|55")

	in.runShell(in.runMesh("node", "invite", "second") + " --engine none --root " + root)
	defer in.runShell("mesh-host stop --root " + root)
	in.runMesh("assign", "ledger", "--node", "second")
	in.runMesh("push", node, "second")
	url := ledgerURL(t, root)
	in.runSQL(url, "ALTER TABLE entries ADD note text; INSERT INTO entries VALUES (45)")
	assertEqual(t, "the first replica's login", ledgerURL(t, filepath.Join(in.dir, "node")), releasedURL)
	assertEqual(t, "rows seen by the first replica", in.runSQL(releasedURL, query), "ledger_"+node+"|100")

	in.runMesh("unassign", "ledger", "--node", node)
	in.runMesh("push", node)
	testenv.Eventually(t, testenv.Timeout, "the first replica's login is revoked", func() bool { return !canLogIn(releasedURL) })
	assertEqual(t, "rows after the move", in.runSQL(url, query), "ledger_"+node+"|100")
}
