package host_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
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
		assertEqual(t, "restore points", n.writtenPoints(), nil)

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
		check(t, os.WriteFile(filepath.Join(n.layout.State, "restore-points"), nil, 0o600)) // fails every point, as a full disk does
		n.mustApply(n.writer("2"))
		points := n.writtenPoints()
		if len(points) != 1 {
			t.Fatalf("points = %+v, want one", points)
		}
		assertContains(t, "description", points[0].Describe("n1"), "(/notes.txt), which is lost because it could not be saved")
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
