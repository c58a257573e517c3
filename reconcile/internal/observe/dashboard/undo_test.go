package dashboard_test

import (
	"cmp"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// simulatedDatabase is the mesh's only database. The name of a snapshot or upload is its content.
type simulatedDatabase struct{ content, staged string }

func (h *simulatedHost) migrate(order command.Order) {
	var in command.StartJobIn
	if err := json.Unmarshal(order.Payload, &in); err != nil {
		h.mesh.T.Errorf("decode a job: %v", err)
	}
	if in.Job.When == schema.WhenRelease {
		h.mesh.database.content = "migrated"
		h.machine.ReportJob(command.JobStatus{Run: in.Run, State: api.JobSucceeded})
	}
}

func (h *simulatedHost) copyDatabase(order command.Order) (out command.BackupOut) {
	var in command.BackupIn
	if err := json.Unmarshal(order.Payload, &in); err != nil {
		h.mesh.T.Errorf("decode %s: %v", order.Kind, err)
	}
	database := &h.mesh.database
	for _, part := range in.Parts {
		switch order.Kind {
		case command.BackupSave.Name:
			part.Snapshot = database.content
		case command.RestoreStage.Name:
			database.staged = cmp.Or(in.Upload, part.Snapshot)
		case command.RestoreSwap.Name:
			database.content = database.staged
		}
		out.Parts = append(out.Parts, part.BackupPart)
	}
	return out
}

func (m *runningMesh) wantDatabase(want string) {
	m.T.Helper()
	var got string
	m.locked(func() { got = m.database.content })
	if got != want {
		m.T.Errorf("database = %q, want %q", got, want)
	}
}

func asPostgres(m *schema.Manifest) {
	m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/pg/grants"}}
	m.Resources[0].ID = "server"
	m.Resources = append(m.Resources, schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: "/pg/grants/receipts"})
}

func withDatabase(m *schema.Manifest) {
	requires("postgresql")(m)
	m.Secrets = map[string]string{"postgresql": "/etc/shop"}
}

func withMigration(m *schema.Manifest) {
	m.Resources = append(m.Resources, schema.Resource{ID: "migrate", Type: schema.TypeJob, Image: m.Resources[0].Image, When: schema.WhenRelease})
}

// serveManifests starts a registry that has every recorded build, because the restore of a version checks that.
func (m *runningMesh) serveManifests() {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		digest := path.Base(r.URL.Path)
		documents, _ := inventory.Documents(r.Context(), m.Pool, []string{digest})
		text, _ := schema.Canonical(documents[digest])
		w.Write(text)
	}))
	m.T.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	m.Uses(inventory.Registry{URL: server.URL, CA: string(ca)})
}

func newShopWithDatabase(t *testing.T) *runningMesh {
	m := newRunningMesh(t)
	m.serveManifests()
	m.locked(func() { m.database.content = "original" })
	m.Hold(m.commit("postgres", "Add the database", time.Hour, asPostgres), m.commit("shop", "Open the shop", time.Hour, withDatabase, withWorker))
	m.deploy("postgres", 1)
	m.deploy("shop", 1)
	return m
}

func (r response) linkWith(part string) string {
	r.t.Helper()
	for _, link := range r.links() {
		if strings.Contains(link, part) {
			return link
		}
	}
	r.t.Fatalf("%s: no link contains %q in:\n%s", r.request, part, r.content())
	return ""
}

// undo waits for the change on a page to succeed, and undoes it.
func (c *client) undo(page string) {
	c.t.Helper()
	c.open(page).await("page", "/undo?")
	plan := c.get(c.get(page).linkWith("/undo?")).wantStatus(http.StatusOK)
	c.submit(plan).wantText("That is not the name")
	c.open(c.submitWith(plan, "typed", "shop").wantStatus(http.StatusSeeOther).location()).await("page", ">succeeded<")
}

func TestUndoRestoresAMigrationsDataAndVersion(t *testing.T) {
	m := newShopWithDatabase(t)
	root := signIn(m.Mesh, "root", admin)
	m.Hold(m.commit("shop", "Drop a column", 0, withDatabase, withMigration))
	release := root.submit(root.get("/modules/shop/deploy")).wantStatus(http.StatusSeeOther).location()
	root.open(release).await("page", ">succeeded<")
	m.wantDatabase("migrated")
	signIn(m.Mesh, "viewer", api.Grant{Role: "viewer"}).get(release).wantText("was saved to the restore point").wantNoText("/undo?")
	root.get("/modules/shop/undo?point=gone").wantText("has expired").wantNoText(`id="confirm"`)

	outdated := root.get(root.get("/modules/shop/data").linkWith("/undo?")).wantText("Open the shop", "Restore only the data")
	root.finish(root.fill("/modules/shop/scale", "count-run", "2"))
	root.submitWith(outdated, "typed", "shop").wantStatus(http.StatusConflict).wantText("The plan changed")

	execSQL(m.Mesh, `UPDATE mesh.restore_points SET point = point - 'withVersion'`) // as an earlier release has stored it
	root.undo(release)
	m.wantDatabase("original")
	m.wantDeployed("shop", "Open the shop")
}

func TestImportIsShownAsOneAndCanBeUndone(t *testing.T) {
	m := newShopWithDatabase(t)
	root := signIn(m.Mesh, "root", admin)
	resume := m.pauseHosts()
	node := queryValue[string](m.Mesh, `SELECT node FROM mesh.databases`)
	reconciletest.Do(m.Mesh, api.BackupImport, api.DatabaseImportIn{Module: "shop", Upload: api.DumpUpload{ID: "dump", Node: node}})
	root.open("/modules/shop/releases").await("page", "in progress: ")
	root.get("/modules/shop/releases").wantText(">import</a>", ">running<")
	run := root.get("/modules/shop").wantText("the import of shop is in progress").wantNoText("v2 is", "/start", "/rollback", "/deploy").linkWith("/backups/shop/")
	root.get(run).wantText("Import of shop")
	root.get(run + "/cancel").wantText("Cancel the import")
	resume()
	root.open(run).await("page", ">succeeded<")
	m.wantDatabase("dump")
	root.undo(run)
	m.wantDatabase("original")

	m.Hold(m.commit("shop", "Paint the shop", 0, withDatabase, withWorker))
	m.deploy("shop", 1)
	history := root.get("/modules/shop/releases").wantText(">import</a>", ">restore</a>", "Roll back to v1").wantNoText("scale</td>").content()
	if rows, offers := strings.Count(history, `<tr id="release-`), strings.Count(history, "Roll back to"); rows != 4 || offers != 1 {
		t.Errorf("%d rows offer %d rollbacks, want 4 rows and one offer:\n%s", rows, offers, history)
	}

	execSQL(m.Mesh, `UPDATE mesh.restore_points SET point = point || '{"ignored": true}'`)
	root.get("/modules/shop/data").wantText("Show the restore points of ignored files").wantNoText(`id="point-`)
	root.get("/modules/shop/data?all=1").wantText(`id="point-`)
}

func TestLongUndoRecreatesARemovedModule(t *testing.T) {
	m := newShopWithDatabase(t)
	root := signIn(m.Mesh, "root", admin)
	plan := root.fill("/modules/shop/remove", "delete-data", "on")
	root.undo(root.submitWith(plan, "typed", "shop").wantStatus(http.StatusSeeOther).location())
	root.open("/modules/shop").await("page", "1/1 ready")
}
