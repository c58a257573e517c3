//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// applications are the modules that an upgrade must not restart.
var applications = []string{"notes", "pinned", "placed", "postgres"}

func TestUpgradeAndRestoreKeepReleasedState(t *testing.T) {
	in := installRelease(t)
	in.createState()
	containers, state, secrets := in.containers(applications...), in.mesh("export"), in.secrets()
	key, backup := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup")
	in.shell(fmt.Sprintf("mesh backup key >'%s'; mesh backup -o '%s'", key, backup))

	in.tools = current(t)
	in.followUpgradePage()
	equal(t, "containers after the upgrade", in.containers(applications...), containers)
	equal(t, "state after the upgrade", applicationState(t, in.mesh("export")), applicationState(t, state))
	equal(t, "secrets after the upgrade", in.secrets(), secrets)

	in.commit("current")
	in.deploy("notes")
	equal(t, "file written by a BuildKit step", in.read("notes", "/version"), "buildkit")
	equal(t, "file in the image's volume", in.read("notes", "/data/note"), "stored")
	equal(t, "secret in the environment", in.mesh("exec", "notes", "--", "sh", "-c", "echo $LICENCE"), "given-value")
	url := in.mesh("exec", "notes", "--", "sh", "-c", "echo $DATABASE_URL")
	equal(t, "rows after the upgrade", in.query(url, "SELECT sum(n) FROM numbers"), "5050")
	equal(t, "pinned version", in.read("pinned", "/www/version"), "one")

	in.genesis("uninstall", "--yes")
	in.genesis("restore", "--engine", in.engine, "--file", backup, "--key-file", key)
	equal(t, "state after the restore", applicationState(t, in.mesh("export")), applicationState(t, state))
	in.shareGoCache()
	// The backup brings back the released control plane, which needs the modules as they were.
	run(t, in.apps, "git", "reset", "--quiet", "--hard", "HEAD~")
	in.serveApps()
	in.mesh("repo", "refresh")
	// The release's backups have no application images, so the pinned manifest is gone.
	in.mesh("assign", "pinned", "--node", node, "--latest")
	in.deploy(applications...)
	equal(t, "secrets after the restore", in.secrets(), secrets)
}

// createState deploys modules with secrets, a database with rows, a volume, a pin and a placement.
func (in *installation) createState() {
	in.mesh("build", "--behind")
	in.assignNotes()
	in.mesh("place", "placed", "--replicas", "1", "--set", "greeting=hi")
	var status api.Status
	must(in.t, json.Unmarshal([]byte(in.mesh("status", "-o", "json")), &status))
	for _, module := range status.Modules {
		if module.Module == "pinned" {
			in.mesh("assign", "pinned", "--node", node, "--at", module.Digest)
		}
	}
	in.write("pinned/www/version", "two")
	in.publish()
	in.deploy("pinned")

	in.mesh("exec", "notes", "--", "sh", "-c", "echo stored >/data/note")
	c := in.credential()
	connection := fmt.Sprintf("host=%s port=%d user=%s password=%s dbname=%s", c.Host, c.Port, c.User, c.Password, c.Database)
	testenv.Eventually(in.t, testenv.Timeout, "the database accepts the login", func() bool {
		return in.shell(fmt.Sprintf("psql -Atc 'SELECT 1' '%s' || true", connection)) == "1"
	})
	in.query(connection, "CREATE TABLE numbers AS SELECT generate_series(1, 100) n")
}

func (in *installation) assignNotes() {
	in.mesh("assign", "notes", "--node", node)
	in.shell("printf given-value | mesh secret give notes licence --node " + node)
}

func (in *installation) credential() schema.Credential {
	var c schema.Credential
	must(in.t, json.Unmarshal([]byte(in.read("notes", "/secrets/postgresql.json")), &c))
	return c
}

// secrets returns the values that the application sees.
func (in *installation) secrets() string {
	return in.read("notes", "/secrets/licence", "/secrets/key") + in.credential().Password
}

func (in *installation) query(connection, sql string) string {
	in.t.Helper()
	return run(in.t, in.apps, "psql", "-Atc", sql, connection)
}

// followUpgradePage runs the documented commands. The checkout is already the new version.
func (in *installation) followUpgradePage() {
	blocks, err := testenv.CodeBlocks("../../docs/operations/upgrade.md")
	must(in.t, err)
	for command := range strings.Lines(strings.Join(blocks, "")) {
		if command = strings.TrimSpace(command); command != "git pull" {
			in.t.Log(command)
			in.shell(strings.ReplaceAll(command, "n1", node))
		}
	}
}

// applicationState removes Mesh's own assignments, which an upgrade changes, from an export.
func applicationState(t *testing.T, export string) string {
	t.Helper()
	state, err := schema.ParseMesh("mesh.json", []byte(export))
	must(t, err)
	state.Assignments = slices.DeleteFunc(state.Assignments, func(a schema.MeshAssignment) bool {
		return !slices.Contains(applications, a.Module)
	})
	text, err := json.MarshalIndent(state, "", "  ")
	must(t, err)
	return string(text)
}
