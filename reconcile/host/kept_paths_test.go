package host_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// useImageWith makes the node's image one that has these files too.
func (n *node) useImageWith(version string, content map[string]string) {
	content["app*"] = appBinary(n.t)
	content["node"] = n.name
	n.image = n.pushOCILayout("modules/m/v"+version, n.buildImageLayout(content))
}

// startupWriter is like writer, but first appends to files. Each is given as FILE=TEXT.
func (n *node) startupWriter(version string, writes []string, keep ...string) schema.Resource {
	r := n.writer(version, keep...)
	r.Env = map[string]string{"VERSION": version}
	r.Command = append([]string{"prepare"}, writes...)
	r.Health = &schema.Health{Exec: []string{"/app", "test", "/dev/shm/prepared"}, Timeout: 30, Window: 120}
	return r
}

// savedCopies returns the contents that the listed points have for a file.
func (n *node) savedCopies(file string) (contents []string) {
	for _, point := range n.writtenPoints() {
		for i, p := range point.Paths {
			v := layer.Volume{Path: p.Path, Dir: filepath.Join(appdata.PointsPath(n.layout.State), "m."+point.ID, fmt.Sprint(written.SnapshotPrefix, i))}
			if point.Ignored {
				v.Path = "/"
			}
			content, err := os.ReadFile(filepath.Join(v.Dir, v.Locate(strings.TrimPrefix(file, v.Path))))
			if err == nil && subpath.Within(file, v.Path) {
				contents = append(contents, string(content))
			}
		}
	}
	return contents
}

func TestLongNewImageWinsOnlyOverEditsOfTheStartupOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		all := []string{"/site/page", "/site/same", "/site/users", "/site/a.db", "/named"}
		deploy := func(v string) {
			n.useImageWith(v, map[string]string{"site/page": v, "site/same": "0", "site/users": v, "site/a.db": v, "named": v})
			n.mustApply(n.startupWriter(v, strings.Fields(strings.Join(all, "=+ ")+"=+"), "/site", "/named"))
		}
		deploy("1")
		n.execApp("m/web", "write", "/site/users=ada")
		deploy("2")
		assertEqual(t, "saved pages", n.savedCopies("/site/page"), []string{"1+"})
		assertContains(t, "warning", n.host.Report(t.Context()).ModuleWarning("m"), "keeps its own /named, /site/a.db, /site/users, which the new image has changed")
		n.mustApply()
		deploy("3")
		for i, want := range []string{"3+", "0+++", "1+ada++", "1+++", "1+++"} {
			assertEqual(t, all[i], n.execApp("m/web", "cat", all[i]), want)
		}
	})
}

func TestLongJobFailsIfItsChangeToAKeptFileIsDroppedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImageWith("1", map[string]string{"site/page": "1"})
		n.mustApply(n.writer("1"))
		n.writeInContainer("a record", "/db.json", "/site/notes")
		n.mustApply(n.startupWriter("2", []string{"/site/page=+"}, "/db.json", "/site"))
		run := func(name, wantState string, arguments ...string) string {
			job := n.newJobRun(name, arguments...)
			job.Job.Labels = map[string]string{schema.LabelPaths: schema.PathRules{Container: "web"}.String()}
			return n.runJob(job, wantState).Message
		}
		assertContains(t, "failure", run("change", api.JobFailed, "write", "/db.json=migrated", "/site/new=1"), "changes to /db.json, /site/new were not kept")
		assertContains(t, "failure", run("delete", api.JobFailed, "remove", "/site/notes"), "changes to /site/notes were not kept")
		run("harmless", api.JobSucceeded, "write", "/site/page=+", "/site/job.log=done", "/elsewhere=1")
	})
}

// keptDatabases has a file for each way of keeping one: beside code, in a directory that the image lacks, and by its own name.
var (
	keptDatabases     = []string{"/site/a.db", "/data/b.db", "/c.db"}
	keptDatabasePaths = []string{"/site", "/data", "/c.db"}
)

// migrate runs a job that appends its name to the databases, and returns its message.
func (n *node) migrate(name, wantState string) string {
	n.t.Helper()
	arguments := []string{"write"}
	for _, file := range keptDatabases {
		arguments = append(arguments, file+"="+name)
	}
	job := n.newJobRun(name, arguments...)
	job.Job.Labels = map[string]string{schema.LabelPaths: schema.PathRules{Container: "web", Keep: keptDatabasePaths}.String()}
	return n.runJob(job, wantState).Message
}

func (n *node) assertDatabases(want string) {
	n.t.Helper()
	for _, file := range keptDatabases {
		assertEqual(n.t, file, n.execApp("m/web", "cat", file), want)
	}
}

func TestLongFirstMigrationIsKeptOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImageWith("1", map[string]string{"site/page": "1"})
		n.migrate("first", api.JobSucceeded)
		n.mustApply(n.writer("1", keptDatabasePaths...))
		n.assertDatabases("first")
	})
}

func TestLongMigrationOfADatabaseThatTheApplicationCreatedIsKeptOrFailsOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		create := func(files ...string) {
			for _, file := range files {
				n.execApp("m/web", "replace", file, `SQLite format 3\0`)
			}
			check(t, n.host.CopyCarriedFiles(t.Context(), n.inspectContainer("m/web")))
		}
		n.useImageWith("1", map[string]string{"site/page": "1"})
		n.mustApply(n.writer("1", keptDatabasePaths...))
		create(keptDatabases...)
		assertContains(t, "failure", n.migrate("early", api.JobFailed), "changes to /c.db, /data/b.db, /site/a.db were not kept")

		t.Log("stop and start the module, as the failure advises")
		n.mustApply()
		n.mustApply(n.writer("1", keptDatabasePaths...))
		n.migrate("shared", api.JobSucceeded)
		n.mustApply(n.writer("2", keptDatabasePaths...))
		n.assertDatabases("SQLite format 3\x00shared")

		t.Log("replace a link by a rename, as after VACUUM INTO")
		create("/site/a.db")
		assertContains(t, "failure", n.migrate("renamed", api.JobFailed), "changes to /site/a.db were not kept")
	})
}
