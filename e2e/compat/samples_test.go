//go:build compat

package compat

import (
	"encoding/json"
	"fmt"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// deploySampleApplications deploys modules with secrets, a database with rows, a volume, a pin and a placement.
func (in *installation) deploySampleApplications() {
	in.runMesh("build", "--behind")
	in.assignNotesModule()
	in.runMesh("place", "placed", "--replicas", "1", "--set", "greeting=hi")
	var status api.Status
	must(in.t, json.Unmarshal([]byte(in.runMesh("status", "-o", "json")), &status))
	for _, module := range status.Modules {
		if module.Module == "pinned" {
			in.runMesh("assign", "pinned", "--node", node, "--at", module.Digest)
		}
	}
	in.writeAppFile("pinned/www/version", "two")
	in.commitAndPushApps()
	in.deploy("pinned")

	in.runMesh("exec", "notes", "--", "sh", "-c", "echo stored >/data/note")
	c := in.databaseCredential()
	connection := fmt.Sprintf("host=%s port=%d user=%s password=%s dbname=%s", c.Host, c.Port, c.User, c.Password, c.Database)
	testenv.Eventually(in.t, testenv.Timeout, "the database accepts the login", func() bool {
		return in.runShell(fmt.Sprintf("psql -Atc 'SELECT 1' '%s' || true", connection)) == "1"
	})
	in.runSQL(connection, "CREATE TABLE numbers AS SELECT generate_series(1, 100) n")
}

func (in *installation) assignNotesModule() {
	in.runMesh("assign", "notes", "--node", node)
	in.runShell("printf given-value | mesh secret give notes licence --node " + node)
}

func (in *installation) databaseCredential() schema.Credential {
	var c schema.Credential
	must(in.t, json.Unmarshal([]byte(in.readContainerFiles("notes", "/secrets/postgresql.json")), &c))
	return c
}

func (in *installation) runSQL(connection, sql string) string {
	in.t.Helper()
	return mustRun(in.t, in.apps, "psql", "-Atc", sql, connection)
}
