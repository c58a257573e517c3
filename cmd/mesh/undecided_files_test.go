package main

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// notesApp is a module on a real host. It generates two keys as it starts, of which only /secret.key has a key's name.
type notesApp struct{ *hostFixture }

func launchNotes(t *testing.T) notesApp {
	c := notesApp{newHostFixture(t)}
	c.deploy()
	return c
}

func (c notesApp) deploy() {
	c.Hold(builtResult("notes", "1", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{
			ID: "web", Type: schema.TypeContainer, Image: c.image, Command: []string{"prepare", "/secret.key", "/instance.ini"}, Networks: []string{"none"},
			Health: &schema.Health{Exec: []string{"/app", "test", "/dev/shm/prepared"}, Timeout: 30, Window: 120},
		}}
	}))
	c.run("assign", "notes", "--node", "n2").wantExit(exitDone)
	c.run("deploy", "notes", "--no-build", "-y").wantExit(exitDone)
}

// removeVolumes frees their names for other tests.
func (c notesApp) removeVolumes() {
	c.removeWithData("notes")
}

func (c notesApp) exec(args ...string) string {
	c.t.Helper()
	_, output, _ := strings.Cut(c.run(append([]string{"exec", "notes", "--", "/app"}, args...)...).wantExit(exitDone).stdout, "\n")
	return output
}

func (c notesApp) wantFile(name, want string) {
	c.t.Helper()
	if got := c.exec("cat", name); got != want {
		c.t.Errorf("%s = %q, want %q", name, got, want)
	}
}

func (c notesApp) deployConfig(value string) result {
	return c.run("config", "set", "notes", "A="+value, "--deploy", "-y")
}

// followHint runs the command that a result prints after a text.
func (c notesApp) followHint(r result, text string) {
	c.t.Helper()
	found := regexp.MustCompile(regexp.QuoteMeta(text) + `: mesh (.*)`).FindStringSubmatch(r.stdout + r.stderr)
	if found == nil {
		c.t.Fatalf("output = %q, want a command after %q", r.stdout+r.stderr, text)
	}
	c.run(append(strings.Fields(found[1]), "-y")...).wantExit(exitDone)
}

func TestLongKeysAndIgnoredFilesCanBeRestored(t *testing.T) {
	c := launchNotes(t)
	defer c.removeVolumes()
	key := c.exec("cat", "/instance.ini")
	c.exec("write", "/vault/note=secret", "/cache/orders.json=orders", "/cache/shop.sqlite3=rows")
	stopped := c.deployConfig("2").wantExit(exitBlocked).wantStderr("to keep /instance.ini: mesh volume add notes/web /instance.ini")
	c.followHint(stopped, "to keep /vault")
	c.followHint(stopped, "to keep /cache/shop.sqlite3")
	deployed := c.deployConfig("2").wantExit(exitDone).wantStderr("wrote a different /instance.ini")

	var listed api.DataBackups
	if err := json.Unmarshal([]byte(c.run("backup", "ls", "notes", "-o", "json").stdout), &listed); err != nil {
		t.Fatal(err)
	}
	ignored := listed.Points[slices.IndexFunc(listed.Points, func(p api.RestorePoint) bool { return p.Reason == "ignored files" })]
	c.followHint(deployed, "get the old one back and keep it")
	c.run("backup", "restore", "notes", ignored.ID, "-y").wantExit(exitDone)
	c.wantFile("/instance.ini", key)
	c.wantFile("/vault/note", "secret")
	c.wantFile("/cache/shop.sqlite3", "rows")
	c.wantFile("/restored/"+ignored.ID+"/cache/orders.json", "orders")
}

func TestLongGeneratedKeyOutlastsItsContainers(t *testing.T) {
	c := launchNotes(t)
	defer c.removeVolumes()
	key := c.exec("cat", "/secret.key")
	for _, command := range []string{"config set notes A=1 --deploy", "config set notes A=2 --deploy", "rollback notes", "stop notes; start notes"} {
		for step := range strings.SplitSeq(command, "; ") {
			if got := c.run(strings.Fields(step + " -y")...).wantExit(exitDone).stderr; strings.Contains(got, "/secret.key") {
				t.Errorf("output of %s = %q, want nothing about the key", step, got)
			}
		}
		c.wantFile("/secret.key", key)
	}

	c.exec("write", "/notes/data/sessions/keynote.json=1", "/notes/data/logs/2027-01-08.json=2")
	stopped := c.deployConfig("3").wantExit(exitBlocked).wantStderr("/notes in notes/web on n2: 2 files")
	if strings.Contains(stopped.stderr, "/secret.key") {
		t.Errorf("refusal = %q, want nothing about the key", stopped.stderr)
	}
	c.followHint(stopped, "to keep /notes")
	c.deployConfig("3").wantExit(exitDone)

	recovery := c.run("backup", "key").wantExit(exitDone).stdout
	c.runWithInput(t.Context(), recovery, nil, "backup", "target", t.TempDir(), "--key-file", "-").wantExit(exitDone)
	c.run("backup", "schedule", "off").wantExit(exitDone)
	c.run("backup", "run", "notes").wantExit(exitDone)
	c.exec("remove", "/secret.key")
	c.run("backup", "restore", "notes", "-y").wantExit(exitDone)
	c.wantFile("/secret.key", key)
}

func TestLongUndecidedFilesAreTheModulesData(t *testing.T) {
	c := launchNotes(t)
	defer c.removeVolumes()
	c.deployConfig("1").wantExit(exitDone)
	c.exec("write", "/uploads/before=1")
	c.run("rollback", "notes", "-y").wantExit(exitDone)
	c.exec("write", "/uploads/after=2")
	c.run("stop", "notes", "-y").wantExit(exitDone)
	c.run("start", "notes", "-y").wantExit(exitDone).wantStderr("wrote a different /instance.ini")
	c.wantFile("/uploads/before", "1")
	c.wantFile("/uploads/after", "2")
	c.deployConfig("2").wantExit(exitBlocked).wantStderr("mesh volume add notes/web /uploads")

	c.run("doctor").wantStdout("the data of notes has no backup")
	key := c.run("backup", "key").wantExit(exitDone).stdout
	c.runWithInput(t.Context(), key, nil, "backup", "target", t.TempDir(), "--key-file", "-").wantExit(exitDone)
	c.run("backup", "schedule", "off").wantExit(exitDone)
	c.exec("write", "/invoices/new=4") // the host has not reported it
	c.run("backup", "run", "notes").wantExit(exitDone)
	c.exec("write", "/invoices/new=5")
	c.exec("write", "/uploads/after=3", "/app.db=rows")
	restored := c.run("backup", "restore", "notes", "-y").wantExit(exitDone)
	if output := restored.stdout + restored.stderr; strings.Contains(output, "now only in a restore point") {
		t.Errorf("the restore calls the data that it has replaced missing:\n%s", output)
	}
	c.wantFile("/uploads/after", "2")
	c.wantFile("/invoices/new", "4")
	c.wantFile("/app.db", "rows")
	c.followHint(restored, "to undo")
	c.wantFile("/uploads/after", "23")
}

func TestLongRemovalTreatsUndecidedFilesAsData(t *testing.T) {
	c := launchNotes(t)
	defer c.removeVolumes()
	c.exec("write", "/app.db=rows") // the host has not reported it
	c.run("rm", "notes", "-y").wantExit(exitDone)
	c.run("assign", "notes", "--node", "n2").wantExit(exitDone)
	c.run("deploy", "notes", "--no-build", "-y").wantExit(exitDone)
	c.wantFile("/app.db", "rows")
	removed := c.run("rm", "notes", "--delete-data", "--confirm", "notes", "-y").wantExit(exitDone).wantStdout("web:kept:/app.db")
	c.deploy() // the fixture's registry has no manifests, from which to restore the version
	c.followHint(removed, "to undo")
	c.wantFile("/app.db", "rows")
}

func TestDeployUsesTheReportOfAHostThatFailsTheCheck(t *testing.T) {
	m := newMesh(t)
	n1 := m.startReportingHost("n1", written.Report{Paths: []written.Path{{Resource: "notes/run", Path: "/app/data", Files: 1}}})
	n1.ReceiveScans()
	n1.Execute(func(order command.Order) command.Answer {
		return command.Answer{ID: order.ID, State: command.StateFailed, Message: "busy"}
	})
	m.Hold(builtResult("notes", "1", nil))
	m.run("assign", "notes", "--node", "n1").wantExit(exitDone)
	m.run("deploy", "notes", "--no-build", "-y").wantExit(exitDone)
	m.run("config", "set", "notes", "A=b", "--deploy", "-y").wantExit(exitBlocked).wantStderr("to keep it: mesh volume add notes/run /app/data")
}

func TestDoctorNamesAContainerWithUnsavedFiles(t *testing.T) {
	m := newMesh(t)
	m.startReportingHost("n1", written.Report{Points: []written.Point{{Module: "notes", Failure: "the disk is full", Container: "mesh-unsaved.notes"}}})
	m.Hold(builtResult("notes", "1", nil))
	m.run("assign", "notes", "--node", "n1").wantExit(exitDone)
	m.run("deploy", "notes", "--no-build", "-y").wantExit(exitDone)
	m.run("doctor").wantStdout("their stopped container stays on n1: the disk is full", "docker rm mesh-unsaved.notes")
}
