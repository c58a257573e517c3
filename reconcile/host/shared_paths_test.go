package host_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// worker returns a version of a container that is offered paths of m/web.
func (n *node) worker(version string, shared ...string) schema.Resource {
	var rules schema.PathRules
	for _, kept := range shared {
		rules.Shared = append(rules.Shared, written.VolumeName("web", kept))
	}
	r := n.appContainer("m/worker", "idle", version)
	r.Labels = map[string]string{schema.LabelPaths: rules.String()}
	return r
}

func (n *node) assertBothRead(want string, files ...string) {
	n.t.Helper()
	for _, id := range []string{"m/web", "m/worker"} {
		assertEqual(n.t, "files of "+id, n.execApp(id, append([]string{"cat"}, files...)...), want)
	}
}

func TestLongWorkerSharesKeptPathsOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		keep := []string{"/c.db", "/site", "/uploads"}
		files := []string{"/c.db", "/site/a.db", "/uploads/a"}
		const header = "SQLite format 3\x00"
		text := ""
		writeAndCheck := func(id, word string) {
			t.Helper()
			n.execApp(id, "write", "/c.db="+word, "/site/a.db="+word, "/uploads/a="+word)
			text += word
			n.assertBothRead(header+text+header+text+header+text, files...)
		}
		n.useImageWith("1", map[string]string{"site/page": "1"})
		n.mustApply(n.writer("1"), n.worker("1"))
		for _, file := range files {
			n.execApp("m/web", "replace", file, `SQLite format 3\0`)
		}

		t.Log("the worker starts first, and writes before the host is killed")
		worker := n.worker("2", keep...)
		n.crashHostDuringApply(host.PointStarted, n.nextDeclaration(worker, n.writer("2", keep...)))
		n.execApp("m/worker", "write", "/c.db=early", "/site/a.db=early", "/uploads/a=early")
		text = "early"
		n.mustApply(worker, n.writer("2", keep...))
		writeAndCheck("m/web", ",rule")

		broken := expectExit(n.writer("broken", keep...))
		broken.Command = []string{"exit", "1"}
		broken.Restart = "no"
		n.applyExpecting(host.OutcomeRolledBack, "exited with code 1", n.worker("broken", keep...), broken)
		writeAndCheck("m/worker", ",rollback")

		n.mustApply(n.writer("3", keep...), n.worker("3", keep...))
		check(t, n.host.CopyCarriedFiles(t.Context(), n.inspectContainer("m/web")))
		writeAndCheck("m/worker", ",backup")
		assertEqual(t, "warning", n.host.Report(t.Context()).ModuleWarning("m"), "")

		t.Log("a restore and a move start both containers from the volumes")
		n.mustApply()
		n.mustApply(n.worker("3", keep...), n.writer("3", keep...))
		writeAndCheck("m/worker", ",start")
	})
}

func TestLongWorkerSharesAKeptFileOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		const file = "/site/orders.json"
		deploy := func(version string) { n.mustApply(n.worker(version, file), n.writer(version, file)) }
		n.useImageWith("1", map[string]string{"site/page": "1"})
		n.mustApply(n.writer("1"), n.worker("1"))
		n.execApp("m/web", "write", file+"=first")
		deploy("2")
		assertEqual(t, "warning", n.host.Report(t.Context()).ModuleWarning("m"), "")
		n.execApp("m/web", "write", file+"=,web")
		var out strings.Builder
		_, _ = n.engine.Run(t.Context(), n.inspectContainer("m/worker").ID, []string{"/app", "write", file + "=,worker"}, nil, &out, &out)
		assertContains(t, "output of the worker's write", out.String(), "read-only file system")
		n.assertBothRead("first,web", file)

		check(t, n.host.CopyCarriedFiles(t.Context(), n.inspectContainer("m/web")))
		deploy("3")
		n.mustApply()
		deploy("3")
		n.assertBothRead("first,web", file)

		t.Log("a rename over the owner's link loses nothing")
		n.execApp("m/web", "replace", file, "renamed")
		deploy("4")
		n.assertBothRead("renamed", file)
	})
}

func TestLongWorkerKeepsItsOwnFilesOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		keep := []string{"/c.db", "/media", "/uploads"}
		n.useImageWith("1", map[string]string{})
		n.mustApply(n.writer("1"), n.worker("1"))
		for _, id := range []string{"m/web", "m/worker"} {
			n.execApp(id, "replace", "/c.db", `SQLite format 3\0`+id)
			n.execApp(id, "write", "/uploads/a="+id)
		}
		n.execApp("m/web", "write", "/media/a=photo")
		assertOwnFiles := func() {
			t.Helper()
			for _, id := range []string{"m/web", "m/worker"} {
				assertEqual(t, "files of "+id, n.execApp(id, "cat", "/c.db", "/uploads/a"), "SQLite format 3\x00"+id+id)
			}
			warning := n.host.Report(t.Context()).ModuleWarning("m")
			assertContains(t, "warning", warning, "m/worker has files of its own at /c.db")
			assertContains(t, "warning", warning, "m/worker has files of its own at /uploads")
		}
		n.mustApply(n.writer("2", keep...), n.worker("2", keep...))
		assertOwnFiles()
		n.assertBothRead("photo", "/media/a")

		t.Log("a stop parks the worker's files, and the new image has code in a shared directory")
		n.execApp("m/worker", "write", "/media/b=thumbnail")
		n.mustApply()
		n.useImageWith("2", map[string]string{"media/code": "2"})
		n.mustApply(n.writer("3", keep...), n.worker("3", keep...))
		assertOwnFiles()
		assertEqual(t, "files beside code", n.execApp("m/web", "cat", "/media/a", "/media/b", "/media/code"), "photothumbnail2")
		assertContains(t, "warning", n.host.Report(t.Context()).ModuleWarning("m"), "m/worker does not get the files of m/web at /media")
	})
}

func TestLongWorkerSharesPathsThatDoNotExistYetOnEachEngine(t *testing.T) {
	testenv.RequireInstalled(t, "sqlite3")
	onEachEngine(t, func(t *testing.T, n *node) {
		keep := []string{"/site/queue.sqlite3", "/uploads"}
		deploy := func(version string) {
			web, worker := n.writer(version, keep...), n.worker(version, keep...)
			web.Mounts = machinePrograms()
			worker.Mounts = machinePrograms()
			n.mustApply(web, worker)
		}
		query := func(id string, statements ...string) string {
			t.Helper()
			var out strings.Builder
			program := append([]string{"sqlite3", "-bail", "/site/queue.sqlite3", ".dbconfig no_ckpt_on_close on"}, statements...)
			code, err := n.engine.Run(t.Context(), n.inspectContainer(id).ID, program, nil, &out, &out)
			check(t, err)
			if code != 0 {
				t.Fatalf("%q in %s: exit code %d: %s", statements, id, code, &out)
			}
			return out.String()
		}
		n.useImageWith("1", map[string]string{"site/page": "1"})
		deploy("1")
		assertEqual(t, "warning", n.host.Report(t.Context()).ModuleWarning("m"), "")
		n.execApp("m/web", "write", "/uploads/a=photo")
		query("m/worker", "PRAGMA journal_mode = WAL", "CREATE TABLE tasks (id)", "INSERT INTO tasks VALUES (1)")
		query("m/web", "INSERT INTO tasks VALUES (2)")
		deploy("2")
		n.assertBothRead("photo", "/uploads/a")
		for _, id := range []string{"m/web", "m/worker"} {
			assertContains(t, "tasks of "+id, query(id, "SELECT 'tasks ' || group_concat(id) FROM tasks"), "tasks 1,2")
		}
	})
}
