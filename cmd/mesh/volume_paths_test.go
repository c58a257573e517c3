package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// startReportingHost plays a host that applies every declaration, and reports its written files.
func (m *mesh) startReportingHost(node string, report written.Report) *reconciletest.Machine {
	capabilities := []string{schema.CapabilityContainers}
	n := m.Join(node, capabilities...)
	section, _ := json.Marshal(report)
	n.Listen(func(d schema.Declaration) {
		n.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
			r.Capabilities, r.Inventory = capabilities, map[string]json.RawMessage{written.InventoryKey: section}
		})
	})
	return n
}

// startWritingHost plays a host on which the containers have written data at these paths.
func (m *mesh) startWritingHost(node string, paths ...written.Path) {
	host := m.startReportingHost(node, written.Report{Paths: paths})
	host.ReceiveScans()
	host.Execute(func(order command.Order) command.Answer {
		var in written.ScanIn
		json.Unmarshal(order.Payload, &in)
		result, _ := json.Marshal(slices.DeleteFunc(slices.Clone(paths), func(p written.Path) bool {
			settled, replaced := in.Containers[p.Resource]
			return !replaced || written.Covers(settled, p.Path)
		}))
		return command.Answer{ID: order.ID, State: command.StateSucceeded, Result: result}
	})
}

func TestVolumeAddNamesTheProcessesThatDoNotGetThePath(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("notes", "1", func(manifest *schema.Manifest) {
		worker := manifest.Resources[0]
		worker.ID = "worker"
		manifest.Resources = append(manifest.Resources, worker)
	}))
	if got := m.run("volume", "add", "notes/run", "/app/uploads").wantExit(exitDone).stderr; got != "" {
		t.Errorf("warnings of a shared path = %q, want none", got)
	}
	m.run("volume", "add", "notes/worker", "/app/data").wantExit(exitDone)
	m.run("volume", "add", "notes/run", "/app/data").wantExit(exitDone).wantStderr("do not reach worker\n", `"mounts"`)

	if got := m.run("volume", "discard", "notes/run", "/app/tmp").wantExit(exitDone).stderr; got != "" {
		t.Errorf("warnings of a discarded path = %q, want none", got)
	}
}

func TestDeployStopsForDataOutsideVolumes(t *testing.T) {
	m := newMesh(t)
	m.startWritingHost("n1",
		written.Path{Resource: "notes/run", Path: "/app/my uploads", Files: 2, Bytes: 12}, written.Path{Resource: "notes/run", Path: "/app/thumbnails", Files: 1},
		written.Path{Resource: "older/run", Path: "/app/uploads", Files: 2}, written.Path{Resource: "older/run", Path: "/app/a.db", Files: 1, Database: true})
	for _, module := range []string{"notes", "older"} {
		m.Hold(builtResult(module, "1", nil))
		m.run("assign", module, "--node", "n1").wantExit(exitDone)
		m.run("deploy", module, "--no-build", "-y").wantExit(exitDone)
	}
	const paths = " notes/run '/app/my uploads'\n"
	m.run("status", "notes").wantStdout("/app/my uploads in notes/run on n1: 2 files, 12B", "mesh volume add"+paths)
	before := m.Node("n1").Pushed
	m.run("config", "set", "notes", "A=b", "--deploy", "-y").wantExit(exitBlocked).wantStderr("mesh volume add"+paths, "mesh volume discard"+paths, "mesh volume discard notes/run /app/thumbnails\n")
	m.run("config", "get", "notes", "A").wantExit(exitDone).wantStdout("b\n")
	m.run("volume", "add", "notes", "/app/my uploads/").wantExit(exitDone).wantStdout("notes/run needs a deploy to keep /app/my uploads")
	m.run("deploy", "notes", "--keep-build", "--no-backup", "-y").wantExit(exitBlocked).wantStderr("mesh volume add notes/run /app/thumbnails")
	if after := m.Node("n1").Pushed; after != before {
		t.Errorf("generation after the stopped deploys = %d, want %d", after, before)
	}
	m.run("volume", "discard", "notes/run", "/app/thumbnails").wantExit(exitDone)
	m.run("deploy", "notes", "--keep-build", "-y").wantExit(exitDone)
	if status := m.run("status", "notes").wantStdout("notes/run discards /app/thumbnails").stdout; strings.Contains(status, "outside volumes") {
		t.Errorf("status = %q, want no data outside volumes", status)
	}

	if _, err := m.Pool.Exec(t.Context(), `INSERT INTO mesh.unchecked_modules VALUES ('older')`); err != nil {
		t.Fatal(err)
	}
	m.run("config", "set", "older", "A=b", "--deploy", "-y").wantExit(exitBlocked).wantStderr("/app/a.db in older/run on n1: a database")
	m.run("volume", "add", "older", "/app/a.db").wantExit(exitDone)
	m.Hold(builtResult("older", "2", func(manifest *schema.Manifest) {
		job := manifest.Resources[0]
		job.ID, job.Type, job.When = "migrate", schema.TypeJob, schema.WhenRelease
		manifest.Resources = append(manifest.Resources, job)
	}))
	m.run("deploy", "older", "--no-build", "-y").wantExit(exitBlocked).wantStderr("first run mesh deploy older --keep-build")
	m.run("deploy", "older", "--keep-build", "-y").wantExit(exitDone)

	m.run("volume", "add", "notes", "uploads").wantStderr("not an absolute path")
	m.run("volume", "add", "notes", "/").wantStderr("cannot be kept")
	m.run("volume", "add", "notes/web", "/a").wantStderr("containers: notes/run")
	m.run("volume", "add", "missing", "/a").wantStderr("unknown or has no container")
	m.run("volume", "discard", "notes", "/app/my uploads/a").wantStderr("kept as a whole")
}

func TestLongWrittenFilesAreKeptOrSaved(t *testing.T) {
	c := newHostFixture(t)
	build := func(version, container string) {
		c.Hold(builtResult("notes", version, func(m *schema.Manifest) {
			m.Resources = []schema.Resource{{ID: container, Type: schema.TypeContainer, Image: c.image, Command: []string{"idle", version}, Networks: []string{"none"}}}
			m.Resources[0].Files = []schema.ContainerFile{{Target: "/etc/app.conf", Content: new("port 80\n"), Mode: "0644"}}
		}))
	}
	write := func(name, text string) {
		c.run("exec", "notes", "--", "/app", "replace", name, text).wantExit(exitDone)
	}
	want := func(name, text string) {
		t.Helper()
		c.run("exec", "notes", "--", "/app", "cat", name).wantStdout(text)
	}
	follow := func(output, pattern string) string {
		t.Helper()
		hint := regexp.MustCompile(`mesh (` + pattern + `[^;\n]*)`).FindStringSubmatch(output)
		if hint == nil {
			t.Fatalf("output = %q, want the hint mesh %s", output, pattern)
		}
		result := c.run(append(strings.Fields(hint[1]), "-y")...).wantExit(exitDone)
		return result.stdout + result.stderr
	}
	deploy := []string{"deploy", "notes", "--no-build", "-y"}
	build("1", "web")
	c.run("assign", "notes", "--node", "n2").wantExit(exitDone)
	c.run(deploy...).wantExit(exitDone)
	write("/uploads/1.txt", "first note")
	follow(c.run("config", "set", "notes", "A=b", "--deploy", "-y").wantExit(exitBlocked).stderr, "volume add notes/web /uploads")
	c.run(deploy...).wantExit(exitDone)
	want("/uploads/1.txt", "first note")

	write("/db.json", "before the rollback")
	c.run("config", "set", "notes", "A=c").wantExit(exitDone)
	c.run(append(deploy, "--no-backup")...).wantExit(exitBlocked)
	c.run("rollback", "notes", "-y").wantExit(exitDone)
	want("/uploads/1.txt", "first note")
	want("/db.json", "before the rollback")

	blocker := filepath.Join(c.machine.root, "state", "staging") // fails the copy into the next container
	if err := os.Remove(blocker); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(blocker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	build("1b", "web")
	saved := c.run("push", "n2", "--whole", "-y").wantExit(exitDone).wantStderr("(/db.json), which is now only in a restore point").stderr
	os.Remove(blocker)
	follow(saved, "backup restore")
	want("/db.json", "before the rollback")
	write("/db.json", "before the second restore")
	follow(follow(saved, "backup restore"), "backup restore")
	want("/db.json", "before the second restore")

	write("/other.json", "before the push")
	build("2", "web")
	c.run("push", "n2", "-y").wantExit(exitPartly).wantStdout("mesh volume add notes/web /other.json")
	want("/other.json", "before the push")
	c.runUntil(func(r result) bool { return strings.Contains(r.stdout, "notes will be held back") }, "plan").wantStdout("/other.json")
	c.run("push", "n2", "--whole", "-y").wantExit(exitDone)
	want("/other.json", "before the push")
	c.run("exec", "notes", "--", "/app", "remove", "/other.json").wantExit(exitDone)
	c.run("backup", "ls", "notes").wantStdout("files outside volumes")

	build("3", "server")
	for range 2 {
		follow(c.run(deploy...).wantExit(exitBlocked).stderr, "volume rename")
	}
	c.run(deploy...).wantExit(exitDone)
	want("/uploads/1.txt", "first note")
	want("/db.json", "before the second restore")

	c.run("status", "notes").wantStdout("notes/web keeps /db.json", "notes/server keeps /uploads")

	c.run("exec", "notes", "--", "/app", "append", "/etc/app.conf", "user ada", "/app", "0").wantExit(exitDone)
	build("4", "server")
	follow(c.run(deploy...).wantExit(exitBlocked).stderr, "volume add notes/server /etc/app.conf")
	c.run(deploy...).wantExit(exitDone)
	want("/etc/app.conf", "user ada")

	c.run("backup", "erase", "notes", "-y").wantExit(exitDone)
	write("/other.json", "before the removal")
	c.run("rm", "notes", "--delete-data", "--no-backup", "--confirm", "notes", "-y").wantExit(exitDone)
	c.run("backup", "erase", "notes", "-y").wantStderr("notes has no restore point")
}
