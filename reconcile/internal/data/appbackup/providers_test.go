package appbackup

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

var providerOf = map[string]string{survey.PostgresProvision: "postgres", "redis": "mesh-redis", "mysql": "mesh-mysql"}

// secondProvision is what each ledger writes to besides PostgreSQL.
var secondProvision = map[string]string{"shop": "redis", "journal": "mysql"}

// ledgerName names the writes to one database, as a part of a backup does.
func ledgerName(database, provision string) string {
	if provision == survey.PostgresProvision {
		return database
	}
	return database + " in " + providerOf[provision]
}

// addOptionalProviders assigns mesh-redis to the node of postgres. mesh-mysql is added to the node of its first consumer.
func (m *mesh) addOptionalProviders() {
	for provision, port := range map[string]int{"redis": 6479, "mysql": 3406} {
		module := providerOf[provision]
		m.record(schema.Manifest{
			Module: module, Provides: []schema.Provision{{Name: provision, Scope: "mesh", Port: port, Grants: "/" + module + "/grants"}},
			Resources: []schema.Resource{
				{
					ID: "server", Type: schema.TypeContainer, Image: module, Env: map[string]string{databasetool.Variable: "/" + module},
					Mounts: []schema.Mount{{Source: "/" + module + "/data", Target: "/data"}},
				},
				{ID: "receipts", Type: schema.TypeDirectory, Path: "/" + module + "/grants/receipts"},
			},
		})
	}
	do(m, api.AssignmentAdd, api.AssignIn{Module: "mesh-redis", Node: "n2"})
}

func withSecondDatabase(m *schema.Manifest) {
	provision := secondProvision[m.Module]
	m.Requires, m.Secrets[provision] = append(m.Requires, schema.Requirement{Name: provision}), "/etc/"+m.Module+"-"+provision
}

// chooseProvider returns the new provider of one of the action's module's databases.
func (h *session) chooseProvider(a history.Action) string {
	if h.twoDatabases && a.Ticks%2 == 1 {
		return providerOf[secondProvision[a.Module]] + "@" + a.Node
	}
	if h.withCluster && a.Ticks%3 != 0 {
		return dbcluster.Module
	}
	return "postgres@" + a.Node
}

func wroteToEachDatabase(writes []history.Write, module, node string, twoDatabases bool) bool {
	wroteTo := func(name string) bool {
		return slices.ContainsFunc(writes, func(w history.Write) bool { return w.Module == name && w.By == node })
	}
	return wroteTo(module) && (!twoDatabases || wroteTo(ledgerName(module, secondProvision[module])))
}

// checkProvider returns an error if a host could not copy a database.
func (h *host) checkProvider(part command.BackupPart) error {
	if needsTool := !strings.HasPrefix(part.Provider, "postgres"); needsTool != (part.Tool == "/"+part.Provider) {
		h.t.Errorf("tool for %s = %q", part, part.Tool)
	}
	if !h.runs(part.Provider) || (part.Provider == dbcluster.Module && h.workingMembers() == nil) {
		return errors.New(part.Provider + " is not running")
	}
	return nil
}

func (m *mesh) wantDatabaseNodes(want map[string]string) {
	m.t.Helper()
	var got map[string]string
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT jsonb_object_agg(provision, node) FROM mesh.databases`).Scan(&got))
	if !maps.Equal(got, want) {
		m.t.Errorf("nodes of the databases = %v, want %v", got, want)
	}
}

// newTwoDatabaseMesh returns a mesh in which shop has replicas on n1 and n3, a backup, and both databases on n2.
func newTwoDatabaseMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.addOptionalProviders()
	m.record(application("shop", "1", withSecondDatabase))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n3")
	m.serving = true
	m.tick()
	m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunSucceeded)
	return m
}

func TestMoveTakesOnlyTheNamedProvidersDatabase(t *testing.T) {
	m := newTwoDatabaseMesh(t)
	wantError(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: "mesh-mysql@n4"}, "shop has no mysql database to move")
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "mesh-redis"}, "backed up and moved with the modules that own them")

	move := api.MoveIn{Module: "shop", Provider: "mesh-redis@n4"}
	m.broken = "n4 restore.swap"
	m.wantEnd(do(m, api.BackupMove, move), api.RunFailed)
	m.wantDatabaseNodes(map[string]string{survey.PostgresProvision: "n2", "redis": "n2"})
	m.wantEnd(do(m, api.BackupMove, move), api.RunSucceeded)
	m.wantDatabaseNodes(map[string]string{survey.PostgresProvision: "n2", "redis": "n4"})
	m.wantNoLostWrites()
}

func TestRestoreRelocatesAllDatabasesOfALostNode(t *testing.T) {
	m := newTwoDatabaseMesh(t)
	backedUp := m.snapshots[m.stored["shop"][0].Parts[0].Snapshot]
	m.setFault("n2", poweredOff)
	m.skip(time.Minute)
	m.wantEnd(do(m, api.BackupRestore, restore("n4", "")), api.RunSucceeded)
	m.wantDatabaseNodes(map[string]string{survey.PostgresProvision: "n4", "redis": "n4"})
	if lost := m.lostWrites("shop", func(number int) bool { return number > slices.Max(backedUp) }); len(lost) > 0 {
		t.Errorf("the restore lacks %q, want every write of the backup", lost)
	}
	before := len(m.writes)
	if m.tick(); !wroteToEachDatabase(m.writes[before:], "shop", "n1", true) || !wroteToEachDatabase(m.writes[before:], "shop", "n3", true) {
		t.Errorf("writes after the restore = %+v, want both replicas to write to both databases", m.writes[before:])
	}
}

func TestRestoreOmitsADatabaseThatIsNoLongerRequired(t *testing.T) {
	m := newTwoDatabaseMesh(t)
	m.record(application("shop", "2"))
	m.release(api.ReleaseIn{Module: "shop"})
	m.exec(`DELETE FROM mesh.databases WHERE provision = 'redis'`)
	m.wantEnd(do(m, api.BackupRestore, restore("", "")), api.RunSucceeded)
	m.wantDatabaseNodes(map[string]string{survey.PostgresProvision: "n2"})
}

func TestDeployFailsIfTheProviderCannotSaveTheNewLogin(t *testing.T) {
	m := newReplicatedMesh(t)
	m.setFault("n2", diskFull)
	do(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: survey.PostgresProvision})
	r := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"}))
	i := slices.IndexFunc(r.Steps, func(s api.ReleaseStep) bool { return s.State == api.StepFailed })
	if r.State != api.ReleaseRolledBack || i < 0 || r.Steps[i].Kind != api.StepProvider {
		t.Errorf("release = %+v, want a rollback at the provider, before any replica gets the login", r)
	}
	m.wantNoLostWrites()
}
