package main

import (
	"strings"
	"testing"
)

func TestRenamedModuleWithDataRunsUntilItsSuccessorDoes(t *testing.T) {
	m := newGitMesh(t)
	write := func(name string) {
		m.writeApp("app", name, `"own-secrets": {"key": {}},`, `"KEY": "${secret.key}"`)
		m.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "builder", "node": "b"}, {"module": "`+name+`", "node": "n1"}]}`)
	}
	write("billing")
	m.repo.Commit("Add billing")
	m.mustRun("repo add "+m.repo.URL()+" --state", "apply --behind -y", "build --behind", "push --behind -y")

	write("invoices")
	m.propose("Rename billing")
	m.run("plan", "--ref", "pr", "--prune").wantStdout("invoices is held back", "replaces the module billing", "billing is held back")
	m.repo.Commit("Rename billing")
	m.mustRun("apply --behind --prune -y", "build --behind")
	pushed := m.run("push", "--behind", "-y").wantExit(exitBlocked)
	if m.container("n1", "billing").ID == "" || m.container("n1", "invoices").ID != "" {
		t.Fatalf("billing must run until invoices may; the push printed:\n%s", pushed.stdout+pushed.stderr)
	}
	if held := m.mustRun("events --type release.held").stdout; strings.Count(held, "module/") != 1 || !strings.Contains(held, "module/invoices") {
		t.Errorf("events of modules that are held back:\n%s\nwant one, for invoices", held)
	}

	m.mustRun("module accept invoices -y", "push --behind -y")
	if m.container("n1", "billing").ID != "" || m.container("n1", "invoices").ID == "" {
		t.Error("the push has not replaced billing with invoices")
	}
	m.mustRun("events --type release.succeeded").wantStdout("removed")
}
