//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// applications are the modules that an upgrade must not restart.
var applications = []string{"notes", "pinned", "placed", "postgres"}

func TestUpgradeAndRestoreKeepReleasedStateVersion1(t *testing.T) {
	in := installRelease(t, testenv.Version1, "released")
	in.deploySampleApplications()
	ledger := in.createPerNodeDatabase()
	containers, state, secrets := in.containerIDsAndStartTimes(applications...), in.runMesh("export"), in.applicationSecrets()
	key, backup := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup")
	in.runShell(fmt.Sprintf("mesh backup key >'%s'; mesh backup -o '%s'", key, backup))

	in.tools = buildCurrentCheckout(t)
	in.runDocumentedUpgrade()
	assertEqual(t, "containers after the upgrade", in.containerIDsAndStartTimes(applications...), containers)
	assertEqual(t, "state after the upgrade", keepOnlyApplicationAssignments(t, in.runMesh("export")), keepOnlyApplicationAssignments(t, state))
	assertEqual(t, "secrets after the upgrade", in.applicationSecrets(), secrets)

	in.commitFixture("current")
	in.deploy("notes")
	assertEqual(t, "file written by a BuildKit step", in.readContainerFiles("notes", "/version"), "buildkit")
	assertEqual(t, "file in the image's volume", in.readContainerFiles("notes", "/data/note"), "stored")
	assertEqual(t, "secret in the environment", in.runMesh("exec", "notes", "--", "sh", "-c", "echo $LICENCE"), "given-value")
	url := in.runMesh("exec", "notes", "--", "sh", "-c", "echo $DATABASE_URL")
	assertEqual(t, "rows after the upgrade", in.runSQL(url, "SELECT sum(n) FROM numbers"), "5050")
	assertEqual(t, "pinned version", in.readContainerFiles("pinned", "/www/version"), "one")
	in.checkReplicaJoinsPerNodeDatabase(ledger)
	in.checkDoctorTightensUpgradedMesh()

	in.runGenesis("uninstall", "--yes")
	in.runGenesis("restore", "--engine", in.engine, "--file", backup, "--key-file", key)
	assertEqual(t, "state after the restore", keepOnlyApplicationAssignments(t, in.runMesh("export")), keepOnlyApplicationAssignments(t, state))
	in.shareGoCache()
	// The restore returned the control plane to the previous Mesh release. Return the application modules to
	// their pre-upgrade commit too.
	mustRun(t, in.apps, "git", "reset", "--quiet", "--hard", "HEAD~")
	in.serveAppsRepository()
	in.runMesh("repo", "refresh")
	// Backups written by the previous Mesh release omit application images, so the version that this module
	// is pinned to was not restored. Unpin the module.
	in.runMesh("assign", "pinned", "--node", node, "--latest")
	in.deploy(append([]string{"ledger"}, applications...)...)
	assertEqual(t, "secrets after the restore", in.applicationSecrets(), secrets)
}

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

// applicationSecrets returns the secret values in the container of the "notes" module.
func (in *installation) applicationSecrets() string {
	return in.readContainerFiles("notes", "/secrets/licence", "/secrets/key") + in.databaseCredential().Password
}

func (in *installation) runSQL(connection, sql string) string {
	in.t.Helper()
	return mustRun(in.t, in.apps, "psql", "-Atc", sql, connection)
}

// runDocumentedUpgrade runs the upgrade guide's commands for a checkout. It skips "git pull", because the
// checkout is already at the new version.
func (in *installation) runDocumentedUpgrade() {
	commands, err := testenv.CodeBlockFrom("../../docs/operations/upgrade.md", "make build")
	must(in.t, err)
	in.t.Log(in.runShell(commands))
}

// keepOnlyApplicationAssignments returns an exported mesh.json without the assignments of Mesh's own modules, which an
// upgrade is expected to change.
func keepOnlyApplicationAssignments(t *testing.T, export string) string {
	t.Helper()
	state, err := schema.ParseMesh("mesh.json", []byte(export))
	must(t, err)
	state.Assignments = slices.DeleteFunc(state.Assignments, func(a schema.MeshAssignment) bool {
		return !slices.Contains(applications, a.Module)
	})
	state.Repositories = slices.DeleteFunc(state.Repositories, func(r schema.MeshRepository) bool {
		return strings.HasSuffix(r.URL, "/mesh.git") // only earlier releases export Mesh's own source
	})
	// Earlier releases export only these fields, and omit some lists while they are empty.
	text, err := schema.Mesh{
		Repositories: state.Repositories, Nodes: state.Nodes, Assignments: state.Assignments, Placements: state.Placements, Suspended: state.Suspended,
		Environments: state.Environments, Pools: state.Pools, Quotas: state.Quotas, Shares: state.Shares, SharedHosts: state.SharedHosts,
		DefaultDomain: state.DefaultDomain, Domains: state.Domains, Stopped: state.Stopped, Counts: state.Counts, ACME: state.ACME,
	}.Text()
	must(t, err)
	return regexp.MustCompile(`,\n  "[a-z-]+": \[\]`).ReplaceAllString(string(text), "")
}
