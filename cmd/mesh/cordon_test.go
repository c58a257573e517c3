package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestCordonBlocksNewAssignments(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil), builtResult("api", "1", nil))
	startFakeHost(m.Join("n1"), applySucceeds)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("node", "cordon", "n9").wantExit(exitFailed).wantStderr("n9")
	m.run("node", "cordon", "n1", "--reason", "a new disk").wantExit(exitDone).wantStdout("cordoned")
	const why = "cordoned by anna on "
	m.run("node", "ls").wantExit(exitDone).wantStdout("applied", why, ": a new disk")
	m.run("status").wantExit(exitDone).wantStdout(why)
	m.run("behind", "--exit-code").wantExit(exitDone)
	m.run("assign", "api", "--node", "n1").wantExit(exitFailed).wantStderr("cannot accept new module", why, "hint: mesh node uncordon n1")
	m.run("assign", "web", "--node", "n1").wantExit(exitDone) // allowed despite the cordon, because web is already assigned to n1
	m.run("assign", "api", "--node", "n1", "--cordoned").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone).wantStdout(": succeeded")
	m.run("node", "uncordon", "n1").wantExit(exitDone).wantStdout("is uncordoned")
	m.run("node", "uncordon", "n1").wantExit(exitFailed).wantStderr("is not cordoned")
	if strings.Contains(m.run("node", "ls").stdout, why) {
		t.Error("node ls still shows the node as cordoned")
	}
}

func TestLongDrainAndUncordonRestoreAssignments(t *testing.T) {
	m := newMesh(t)
	m.Hold(
		builtResult("web", "1", func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"greeting": {Type: "string", Default: []byte(`"hello"`)}}
			m.OwnSecrets = map[string]schema.OwnSecret{"licence": {Path: "/etc/mesh/web/licence", Given: true}}
			m.Resources = append(m.Resources, schema.Resource{ID: "data", Type: schema.TypeDirectory, Path: "/var/lib/mesh/web"})
		}),
		builtResult("proxy", "1", nil),
		builtResult("db", "1", func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "sql", Scope: "mesh"}} }),
		builtResult("shop", "1", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "sql"}} }),
	)
	startFakeHost(m.Join("n1"), applySucceeds)
	startFakeHost(m.Join("n2"), applySucceeds)
	m.run("assign", "db", "--node", "n1").wantExit(exitDone)
	m.run("assign", "proxy", "--node", "n1", "--node", "n2").wantExit(exitDone)
	m.run("assign", "shop", "--node", "n2").wantExit(exitDone)
	m.run("assign", "web", "--node", "n1", "--set", "greeting=good day").wantExit(exitDone)
	m.runWithInput(t.Context(), "its value", nil, "secret", "give", "web", "licence", "--node", "n1").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone)
	before := decodeOutput[api.NodeShowOut](m.run("node", "show", "n1", "-o", "json").wantExit(exitDone)).Node.Modules

	m.run("node", "drain", "n1").wantExit(exitUsage).wantStderr("cannot ask for confirmation").
		wantStdout("db      stays   shop on n2 needs its sql", "proxy   stops   runs on n2 as well", "warning: it runs nowhere else",
			"its data stays on the machine: /var/lib/mesh/web", "its user-supplied secrets are retained: licence")
	if m.Node("n1").Cordoned != "" {
		t.Error("the node was cordoned without confirmation")
	}
	m.run("node", "suspend", "n1").wantExit(exitDone)
	m.run("node", "drain", "n1", "-y").wantExit(exitBlocked).wantStderr("is suspended by anna", "hint: mesh node resume n1")
	m.run("node", "resume", "n1").wantExit(exitDone)
	m.run("node", "drain", "n1", "-y").wantExit(exitPartly).wantStdout("applied").wantStderr("1 module could not be removed from n1")
	if left := m.Node("n1").Modules; len(left) != 1 || left[0].Module != "db" {
		t.Errorf("modules after the drain = %+v, want only db", left)
	}
	m.run("assign", "web", "--node", "n1").wantExit(exitFailed).wantStderr("cannot accept new module")
	m.run("node", "drain", "n1", "-y").wantExit(exitPartly) // a second drain has nothing to remove

	m.run("node", "uncordon", "n1").wantExit(exitUsage).wantStderr("restored modules: proxy, web", "are not pushed yet", "hint: run mesh push n1")
	m.run("push", "n1", "-y").wantExit(exitDone).wantStdout(": succeeded")
	after := decodeOutput[api.NodeShowOut](m.run("node", "show", "n1", "-o", "json").wantExit(exitDone)).Node.Modules
	if len(after) != len(before) {
		t.Errorf("modules after uncordon = %+v, want %+v", after, before)
	}
	all, err := api.AssignmentList.Do(t.Context(), m.Mesh, api.None{})
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all.Assignments {
		if a.Module == "web" && a.Settings["greeting"] != "good day" {
			t.Errorf("assignment = %+v, want greeting=good day", a)
		}
	}
}

func TestDrainRejectsStalePlan(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil), builtResult("api", "1", nil))
	m.Join("n1")
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	shown, err := api.NodeDrainPreview.Do(t.Context(), m.Mesh, api.NodeDrainIn{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	m.run("assign", "api", "--node", "n1").wantExit(exitDone)
	_, err = api.NodeDrain.Do(t.Context(), m.Mesh, api.NodeDrainIn{Node: "n1", Modules: shown.Off()})
	if err == nil || !strings.Contains(err.Error(), "have changed since the plan") {
		t.Errorf("drain error = %v, want a stale plan error", err)
	}
}

func TestDrainKeepsTheHostModule(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("host", "1", nil))
	startFakeHost(m.Join("n1"), applySucceeds)
	m.run("assign", "host", "--node", "n1").wantExit(exitDone)
	m.run("node", "drain", "n1", "-y").wantExit(exitDone).wantStdout("stays")
	if left := m.Node("n1").Modules; len(left) != 1 {
		t.Errorf("modules after the drain = %+v, want host", left)
	}
	m.run("node", "forget", "n1", "-y").wantExit(exitDone)
}
