package main

import (
	"strings"
	"testing"
)

func TestPoolModulesAreExportedWithThePool(t *testing.T) {
	m := newMeshForExport(t)
	m.Source("agent", "1")
	m.Hold(builtResult("agent", "1", nil))
	m.run("pool", "put", "all", "--module", "agent").wantExit(exitDone).wantStdout("agent", "mesh push")
	m.run("plan", "n1").wantStdout("agent")
	exported := m.wantRoundTrip(`"modules": ["agent"]`)
	if count := strings.Count(exported, `"agent"`); count != 1 {
		t.Errorf("the export names the module %d times, want only in its pool:\n%s", count, exported)
	}
	m.applyDocument(strings.Replace(exported, `"agent"`, `"agnet"`, 1)).wantExit(exitBlocked)

	m.run("pool", "put", "all", "--module", "agent", "--policy", "modules=[]").wantExit(exitUsage)
	if got := m.run("pool", "put", "all", "--module", "agent").wantExit(exitDone).stderr; strings.Contains(got, "no longer") {
		t.Errorf("stderr = %q, want no warning for the same modules", got)
	}
	m.run("pool", "put", "all").wantExit(exitDone).wantStderr("no longer assigns agent")
}
