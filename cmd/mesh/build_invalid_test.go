package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBuildBehindFailsForAnAssignedModuleWithAnInvalidSource(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", nil))
	const problem = "web/module.json:1:17: resuorces: not a field"
	m.SetSourceError("web", "invalid", problem)
	m.run("build", "--behind").wantExit(exitDone).wantStderr(problem)

	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("build", "--behind").wantExit(exitPartly).wantStderr("web cannot be built: "+problem, "hint: commit a fix")
}

func TestBehindReportsASecondModuleOfTheSameName(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", nil))
	before := m.run("behind", "--exit-code").code
	const problem = `module "web" is defined twice`
	_, err := m.Pool.Exec(t.Context(), `
INSERT INTO catalogue.sources (module, holder, repository_id, path, commit, tree, blob, document, state, error, seen_at)
SELECT module, false, repository_id, 'copy', commit, tree, blob, document, 'conflict', $1, seen_at FROM catalogue.sources WHERE module = 'web'`, problem)
	if err != nil {
		t.Fatal(err)
	}
	m.run("behind", "--exit-code").wantExit(before).wantStderr(problem)
	if got := decodeOutput[api.BehindOut](m.run("behind", "-o", "json")); len(got.Contested) != 1 || len(got.Broken) > 0 {
		t.Errorf("contested = %v and broken = %v, want web and none", got.Contested, got.Broken)
	}
}
