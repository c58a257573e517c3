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

// createPerNodeDatabase has the release create a database with rows.
func (in *installation) createPerNodeDatabase() {
	in.runMesh("assign", "ledger", "--node", node)
	in.runMesh("push", node)
	url := ledgerURL(in.t, filepath.Join(in.dir, "node"))
	testenv.Eventually(in.t, testenv.Timeout, "the database accepts the login", func() bool { return canLogIn(url) })
	in.runSQL(url, "CREATE TABLE entries AS SELECT generate_series(1, 10) n")
}
