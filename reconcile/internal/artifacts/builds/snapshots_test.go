package builds_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// snapshotLab is a controller, and the catalogue's git server for the snapshots of shop.
type snapshotLab struct {
	*reconciletest.Mesh
	url string
}

func newSnapshotLab(t *testing.T) snapshotLab {
	l, dir := snapshotLab{Mesh: reconciletest.New(t)}, t.TempDir()
	l.RecordCatalogueHeartbeat()
	l.exec(`INSERT INTO catalogue.git_servers VALUES ('127.0.0.1:1', false)`)
	key, err := catalogue.LoadKey(filepath.Join(dir, "key"))
	l.check(err)
	service, err := catalogue.New(l.Pool, catalogue.Config{Key: key, Source: source.Config{Dir: filepath.Join(dir, "work")}, Log: slog.Default()})
	l.check(err)
	server := httptest.NewServer(http.HandlerFunc(service.ServeSnapshot))
	t.Cleanup(server.Close)
	l.url = server.URL + upload.PathPrefix + "shop.git"
	return l
}

func (l snapshotLab) check(err error) {
	l.T.Helper()
	if err != nil {
		l.T.Fatal(err)
	}
}

func (l snapshotLab) exec(sql string, args ...any) {
	l.T.Helper()
	_, err := l.Pool.Exec(l.T.Context(), sql, args...)
	l.check(err)
}

func (l snapshotLab) part(page string) api.SnapshotPart {
	return controllertest.SnapshotPart(l.T, page)
}

// wantPage checks the content of a revision on the git server, and returns its commit.
func (l snapshotLab) wantPage(revision, want string) string {
	l.T.Helper()
	out, err := exec.Command("sh", "-ec", `git clone -q --bare "$0" "$1"; cd "$1"; git rev-parse "$2"; git show "$2:page"`, l.url, l.T.TempDir(), revision).CombinedOutput()
	commit, page, _ := strings.Cut(string(out), "\n")
	if page != want {
		l.T.Fatalf("page at %s = %q, %v; want %q", revision, out, err, want)
	}
	return commit
}

func TestSnapshotsOfDeployedCommitsOutliveLaterUploads(t *testing.T) {
	t.Parallel()
	l := newSnapshotLab(t)
	reconciletest.Do(l.Mesh, api.SnapshotPut, l.part("deployed"))
	l.exec(`DELETE FROM catalogue.snapshot_versions`) // as the previous release stored it
	deployed := l.wantPage("main", "deployed")
	l.Join("n1", schema.CapabilityContainers)
	l.Hold(reconciletest.Result(reconciletest.Manifest("shop", "1", func(m *schema.Manifest) { m.Source.Commit = deployed })))
	reconciletest.Do(l.Mesh, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1"})
	plan := reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1"}}).Nodes[0]
	reconciletest.Do(l.Mesh, api.DeliveryPush, api.PushIn{Plans: map[string]string{"n1": plan.Hash}})
	l.exec(`UPDATE mesh.builds SET digest = ''`) // as if its build were no longer recent

	var commits []string
	for i := range 15 {
		stored := reconciletest.Do(l.Mesh, api.SnapshotPut, l.part(fmt.Sprint(i)))
		if commits = append(commits, l.wantPage("main", fmt.Sprint(i))); commits[i] != stored.Commit {
			t.Fatalf("commit = %s, but the git server has %s", stored.Commit, commits[i])
		}
	}
	l.wantPage(deployed, "deployed")
	l.wantPage(commits[12], "12")
	var archives int
	if l.check(l.Pool.QueryRow(t.Context(), `SELECT count(*) FROM catalogue.snapshot_parts`).Scan(&archives)); archives != 4 {
		t.Errorf("stored archives = %d, want the deployed one and the last three", archives)
	}
	if shown := reconciletest.Do(l.Mesh, api.SnapshotShow, api.ModuleRef{Module: "shop"}); len(shown.Deployed) != 1 || shown.Deployed[0].Commit != deployed {
		t.Errorf("deployed snapshots = %+v, want %s", shown.Deployed, deployed)
	}
	described, err := builds.Commits(t.Context(), l.Pool, commits)
	if l.check(err); described[commits[0]].Head != reconciletest.Hex40("0") {
		t.Errorf("expired snapshot = %+v, want it to keep its checkout", described[commits[0]])
	}
}

func TestSnapshotUploadDescribesTheSameFilesAgainAndRefusesStaleClients(t *testing.T) {
	t.Parallel()
	l := newSnapshotLab(t)
	part := l.part("first")
	part.Checkout.Dirty = true
	first := reconciletest.Do(l.Mesh, api.SnapshotPut, part)
	part.Data, part.Checkout.Dirty = nil, false
	if again := reconciletest.Do(l.Mesh, api.SnapshotPut, part); again.Commit != first.Commit || again.Checkout.Dirty {
		t.Errorf("after committing the edits: %+v, want the same commit without edits", again)
	}
	l.exec(`UPDATE catalogue.snapshot_versions SET checkout_by = 'teammate'`)
	for want, change := range map[string]func(*api.SnapshotPart){
		"during this upload":    func(p *api.SnapshotPart) { p.After = schema.Digest(nil) },
		"teammate has uploaded": func(p *api.SnapshotPart) { p.Checkout = nil },
		"not a full git hash":   func(p *api.SnapshotPart) { p.Checkout.Head = "main" },
		"single lines":          func(p *api.SnapshotPart) { p.Checkout.Subject = "a\nb" },
		"incomplete":            func(p *api.SnapshotPart) { p.Data = nil },
	} {
		part := l.part("second")
		change(&part)
		if _, err := api.SnapshotPut.Do(t.Context(), l.Mesh, part); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
	l.wantPage("main", "first")
}
