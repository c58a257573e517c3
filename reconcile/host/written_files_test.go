package host_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/schema"
)

// writer returns a version of a container that keeps the given paths.
func (n *node) writer(version string, keep ...string) schema.Resource {
	r := n.appContainer("m/web", "idle", version)
	r.Labels = map[string]string{schema.LabelPaths: schema.PathRules{Keep: keep}.String()}
	return r
}

func (n *node) writeInContainer(text string, names ...string) {
	n.t.Helper()
	for _, name := range names {
		assertEqual(n.t, "output of writing "+name, n.execApp("m/web", "append", name, text, "/app", "0"), "")
	}
}

func (n *node) writtenPoints() []written.Point {
	return written.ReportOf(n.host.Report(n.t.Context())).Points
}

func TestLongKeptPathsSurviveEveryReplacementOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"User": "web"})
		keep := []string{"/etc/app.conf", "/state/db", "/state/seed", "/state/uploads"}
		data := []string{"/etc/app.conf", "/state/db", "/state/seed", "/state/uploads/a", "/state/declared/a"}
		version := func(name string, keep ...string) schema.Resource {
			r := n.writer(name, keep...)
			r.Files = []schema.ContainerFile{{Target: "/etc/app.conf", Content: new("conf\n"), Mode: "0666"}}
			if name != "first" {
				r.Mounts = []schema.Mount{{Volume: "declared", Target: "/state/declared"}}
			}
			return r
		}
		n.mustApply(version("first"))
		n.execApp("m/web", "replace", "/state/db", `SQLite format 3\0`)
		n.execApp("m/web", "replace", "/state/uploads/a", "")
		n.execApp("m/web", "replace", "/state/declared/a", "")
		lines := ""
		writeAndCheck := func(line string) {
			t.Helper()
			n.writeInContainer(line, data...)
			lines += line + "\n"
			want := strings.Join([]string{"conf\n", "SQLite format 3\x00", "seeded\n", "", "", ""}, lines)
			assertEqual(t, "files after "+line, n.execApp("m/web", append([]string{"cat"}, data...)...), want)
		}
		writeAndCheck("the start")

		broken := expectExit(version("broken", keep...))
		broken.Command, broken.Restart = []string{"exit", "1"}, "no"
		n.applyExpecting(host.OutcomeRolledBack, "exited with code 1", broken)
		writeAndCheck("a failed update")
		n.crashHostDuringApply(host.PointSetAside, n.nextDeclaration(version("second", keep...)))
		n.mustApply(version("second", keep...))
		writeAndCheck("a crash of the host")
		n.execApp("m/web", "replace", "/state/seed", "seeded\n"+lines)
		n.mustApply(version("third"))
		writeAndCheck("a version without the rules")
		n.mustApply()
		n.mustApply(version("third"))
		writeAndCheck("a stop")
		assertEqual(t, "restore points with data", len(slices.DeleteFunc(n.writtenPoints(), func(p written.Point) bool { return p.Ignored })), 0)

		job := n.newJobRun("run", "append", "/state/db", "migrated", "/app", "0")
		job.Job.Labels = map[string]string{schema.LabelPaths: schema.PathRules{Container: "web"}.String()}
		n.runJob(job, api.JobSucceeded)
		assertContains(t, "database after a job", n.execApp("m/web", "cat", "/state/db"), lines+"migrated\n")
	})
}

func TestLongKeptDirectoryDoesNotCoverTheImageOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		for i, version := range []string{"1", "2", "3"} {
			n.image = n.pushOCILayout("modules/m/v"+version, n.buildImageLayout(map[string]string{"app*": appBinary(t), "site/code": version, "node": n.name}))
			n.mustApply(n.writer(version, "/site"))
			if i == 0 {
				n.execApp("m/web", "replace", "/site/db", `SQLite format 3\0`)
			}
			n.writeInContainer(version, "/site/db", "/site/page")
		}
		assertEqual(t, "files", n.execApp("m/web", "cat", "/site/code", "/site/db", "/site/page"), "3SQLite format 3\x001\n2\n3\n1\n2\n3\n")
	})
}

func TestLongUnsavedFilesDoNotFailAnUpdateOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.mustApply(n.writer("1"))
		n.writeInContainer("a note", "/notes.txt")
		n.writeInContainer("a line", "/app.log")
		points := appdata.PointsPath(n.layout.State)
		for _, dir := range []string{points, filepath.Join(n.layout.State, "staging")} { // fails every copy, as a full disk does
			check(t, os.RemoveAll(dir))
			check(t, os.WriteFile(dir, nil, 0o600))
		}
		n.mustApply(n.writer("2"))
		if !slices.ContainsFunc(n.writtenPoints(), func(p written.Point) bool {
			return strings.Contains(p.Describe("n1"), "(/notes.txt) that could not be saved, so their stopped container stays")
		}) {
			t.Fatalf("points = %+v, want a failure that names the container", n.writtenPoints())
		}
		unsaved := n.writtenPoints()[0].Container
		n.restartHost()
		check(t, os.Remove(points))
		n.mustApply(n.writer("3"))
		check(t, n.host.RetryUnsavedContainers(t.Context()))
		assertEqual(t, "saved notes", n.savedCopies("/notes.txt"), []string{"a note\n"})
		assertEqual(t, "saved logs", n.savedCopies("/app.log"), []string{"a line\n"})
		if _, err := n.engine.Inspect(t.Context(), unsaved); !errors.Is(err, engine.ErrNotFound) {
			t.Errorf("error of inspecting %s = %v, want %v", unsaved, err, engine.ErrNotFound)
		}
	})
}

func TestLongFilesWithoutASuccessorReachAPointOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		web := n.writer("1")
		web.Labels[schema.LabelPaths] = schema.PathRules{Discard: []string{"/discarded"}}.String()
		n.mustApply(web)
		n.execApp("m/web", "write", "/talks/a.db=1", "/data/sessions/a.db=2", "/uploads/logs/dive.pdf=3", "/discarded/a=4")
		n.mustApply(n.appContainer("m/other", "idle"))
		var saved []string
		for _, point := range n.writtenPoints() {
			saved = append(saved, written.Names(point.Paths)...)
		}
		assertEqual(t, "saved paths", saved, []string{"/data", "/talks", "/uploads"})
	})
}

func TestLongUnusedVolumeSurvivesPruningOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		r := n.writer("1")
		r.Mounts = []schema.Mount{{Volume: "data", Target: "/data"}}
		n.mustApply(r)
		n.mustApply()
		defer n.runOpenHost()()
		name := "mesh." + n.name + ".m.data"
		eventually(t, "the engine no longer counts the volume as unused", func() bool {
			unused, err := n.engineClient().VolumeList(t.Context(), client.VolumeListOptions{Filters: client.Filters{}.Add("dangling", "true")})
			return err == nil && !strings.Contains(string(encodeJSON(t, unused.Items)), name)
		})
		_, err := n.engineClient().VolumeInspect(t.Context(), name, client.VolumeInspectOptions{})
		check(t, err)
		check(t, n.host.RemoveVolume(t.Context(), "m", "data"))
	})
}
