package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// newMeshForExport returns a mesh with two nodes, three modules and one of each kind of mesh.json entry.
func newMeshForExport(t *testing.T) *mesh {
	t.Helper()
	m := newMesh(t)
	m.Join("n1")
	m.Join("n2")
	m.Source("web", "1")
	m.Source("db", "1")
	m.Source("motd", "1")
	m.Hold(
		builtResult("web", "1", func(m *schema.Manifest) {
			m.Requires = []schema.Requirement{{Name: "postgresql"}}
			m.Settings = map[string]schema.Setting{"greeting": {Type: "string"}, "port": {Type: "integer"}}
		}),
		builtResult("db", "1", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432}}
		}),
		builtResult("motd", "1", nil),
	)
	m.run("node", "label", "n1", "rack=a").wantExit(exitDone)
	m.run("assign", "web", "--node", "n1", "--set", "greeting=hello").wantExit(exitDone).wantStdout("adds db as a dependency")
	m.run("pool", "put", "spare").wantExit(exitDone)
	m.run("place", "motd", "--replicas", "2", "--spread", "rack").wantExit(exitDone)
	m.run("module", "suspend", "db").wantExit(exitDone)
	return m
}

// documentedExport returns the sample `mesh export` output from the docs, so that these tests also verify the
// docs.
func documentedExport() string { return readGuideCodeBlock("```json\n") }

func withoutEmptyLists(document string) string {
	return regexp.MustCompile(`,\n  "[a-z-]+": \[\]`).ReplaceAllString(document, "")
}

func (m *mesh) exportEntries() string {
	m.t.Helper()
	return withoutEmptyLists(m.run("export").wantExit(exitDone).stdout)
}

// readGuideCodeBlock returns the text of docs/guides/mesh-json.md between startMarker and the end of its code block.
func readGuideCodeBlock(startMarker string) string {
	text, err := os.ReadFile("../../docs/guides/mesh-json.md")
	if err != nil {
		panic(err)
	}
	_, block, _ := strings.Cut(string(text), startMarker)
	block, _, _ = strings.Cut(block, "```")
	return block
}

func TestExportApplyRoundTrip(t *testing.T) {
	m := newMeshForExport(t)
	file := filepath.Join(t.TempDir(), "mesh.json")
	m.run("export", "-o", file).wantExit(exitDone)
	text, err := os.ReadFile(file)
	if err != nil || withoutEmptyLists(string(text)) != documentedExport() {
		t.Fatalf("export differs from docs/guides/mesh-json.md (error: %v):\n%s", err, text)
	}
	m.run("apply", "-f", file, "--prune", "--dry-run", "--exit-code").wantExit(exitDone).wantStdout("the mesh matches the document")
	m.run("apply", "-f", file, "--prune").wantExit(exitDone).wantStdout("the mesh matches the document")
	if again := m.exportEntries(); again != documentedExport() {
		t.Errorf("export changed after applying it:\n%s", again)
	}
}

func TestStateInGitDocExample(t *testing.T) {
	m := newMeshForExport(t)
	edited := strings.Replace(documentedExport(), `"module": "web", "node": "n1"`, `"module": "web", "node": "n2"`, 1)
	file := filepath.Join(t.TempDir(), "mesh.json")
	if err := os.WriteFile(file, []byte(edited), 0o600); err != nil {
		t.Fatal(err)
	}
	if shown := m.run("apply", "-f", file, "--dry-run").wantExit(exitDone).stdout; shown != "  + "+readGuideCodeBlock("```\n  + ") {
		t.Errorf("docs/guides/mesh-json.md does not show this output:\n%s", shown)
	}
	m.run("apply", "-f", file, "-y", "--prune").wantExit(exitDone)
	if now := m.exportEntries(); now != edited {
		t.Errorf("export differs from the applied document:\n%s", now)
	}
	m.run("plan").wantExit(exitDone).wantStdout("n2 (", "web/run")
}

const changedDocument = `{
  "schema": 1,
  "repositories": [
    {"url": "https://forge.example/modules.git", "ref": "refs/heads/main"},
    {"url": "https://forge.example/more.git", "suspended": true}
  ],
  "nodes": [
    {"name": "n1", "labels": {"zone": "north"}},
    {"name": "n2", "labels": {"rack": "b"}}
  ],
  "pools": [
    {"name": "spare"}
  ],
  "assignments": [
    {"module": "db", "node": "n1"},
    {"module": "web", "node": "n2", "settings": {"port": "80"}, "bindings": {"postgresql": "db@n1"}}
  ],
  "placements": [
    {"module": "motd", "replicas": 1, "memory": 268435456, "priority": 3},
    {"module": "motd", "pool": "spare", "replicas": 1, "where": {"rack": "b"}}
  ],
  "suspended": [
    "web"
  ]
}
`

func TestApplyRemovesOnlyWithPrune(t *testing.T) {
	m := newMeshForExport(t)
	file := filepath.Join(t.TempDir(), "mesh.json")
	if err := os.WriteFile(file, []byte(changedDocument), 0o600); err != nil {
		t.Fatal(err)
	}
	shown := []string{
		"~ repository  https://forge.example/modules.git  ref=refs/heads/main (was HEAD)\n",
		"+ repository  https://forge.example/more.git  ref=HEAD, state=suspended\n",
		"~ node        n1  zone=north, no rack (was a)\n",
		"~ node        n2  rack=b\n",
		"~ assignment  db@n1  now assigned explicitly (was added as a dependency)\n",
		"+ assignment  web@n2  port=80, postgresql=db@n1\n",
		"- assignment  web@n1\n",
		"+ placement   motd in spare  replicas=1, where.rack=b\n",
		"~ placement   motd  memory=268435456, priority=3, replicas=1 (was 2), no spread (was rack)\n",
		"+ suspension  web\n",
		"~ suspension  db  builds resumed\n",
		"4 to add, 6 to change, 1 to remove (only with --prune)\n",
	}
	m.run("apply", "-f", file, "--dry-run", "--exit-code").wantExit(exitBehind).wantStdout(shown...)
	m.run("apply", "-f", file).wantExit(exitUsage).wantStdout(shown...).wantStderr("cannot ask for confirmation")
	if now := m.exportEntries(); now != documentedExport() {
		t.Fatalf("a plan that was only shown changed the mesh:\n%s", now)
	}
	m.run("apply", "-f", file, "-y").wantExit(exitDone).wantStdout("applied: 4 added, 6 changed, 0 removed")
	m.run("apply", "-f", file, "-y").wantExit(exitDone).wantStdout("0 to add, 0 to change, 1 to remove (only with --prune)")
	m.run("apply", "-f", file, "-y", "--prune").wantExit(exitDone).wantStdout("applied: 0 added, 0 changed, 1 removed")
	if now := m.exportEntries(); now != changedDocument {
		t.Errorf("export differs from the applied document:\n%s", now)
	}
	if behind := decodeOutput[api.BehindOut](m.run("behind", "-o", "json")).Nodes; len(behind) != 2 {
		t.Errorf("nodes behind = %+v, want 2", behind)
	}
}

func TestApplyRejectsMissingReferences(t *testing.T) {
	m := newMeshForExport(t)
	const text = `{"schema": 1, "nodes": [{"name": "n1"}, {"name": "n3"}], "assignments": [{"module": "wbe", "node": "n1"}, {"module": "web", "node": "n4"}]}`
	r := m.runWithInput(t.Context(), text, nil, "apply", "-f", "-", "-y", "--prune").wantExit(exitBlocked)
	r.wantStderr("node n3 has not joined: mesh node invite n3\n", "node n4 has not joined", "there is no module wbe", "nothing was changed")
	if now := m.exportEntries(); now != documentedExport() {
		t.Errorf("a rejected apply changed the mesh:\n%s", now)
	}
	// Unknown modules are allowed if the mesh.json also adds a repository that may contain them.
	m.runWithInput(t.Context(),
		`{"schema": 1, "repositories": [{"url": "https://forge.example/more.git"}], "assignments": [{"module": "new", "node": "n2"}]}`, nil,
		"apply", "-f", "-", "-y").wantExit(exitDone).wantStdout("+ assignment  new@n2\n", "new is not known yet")
	m.runWithInput(t.Context(), `{"schema": 1, "node": []}`, nil, "apply", "-f", "-").wantExit(exitFailed).
		wantStderr(`-:1:15: node: not a field of mesh.json; did you mean "nodes"?`)
	m.run("apply").wantExit(exitUsage)
	m.runWithInput(t.Context(), `{"schema": 1, "assignments": [{"module": "web", "node": "n1", "settings": {"port": "many"}}]}`, nil,
		"apply", "-f", "-", "--dry-run").wantExit(exitUsage).wantStderr("web: setting port")
}

func TestApplyRejectsStalePlan(t *testing.T) {
	m := newMeshForExport(t)
	in := api.StateIn{File: "mesh.json", Document: []byte(`{"schema": 1, "assignments": [{"module": "db", "node": "n1"}]}`), Prune: true}
	plan, err := api.StatePlan.Do(t.Context(), m, in)
	if err != nil {
		t.Fatal(err)
	}
	m.run("assign", "db", "--node", "n2").wantExit(exitDone)
	_, err = api.StateApply.Do(t.Context(), m, api.StateApplyIn{StateIn: in, Hash: plan.Hash})
	if err == nil || err.(*api.Error).Code != api.CodeConflict { //nolint:errorlint // the error is not wrapped
		t.Errorf("error = %v, want a conflict", err)
	}
	if now := m.exportEntries(); len(now) == len(documentedExport()) {
		t.Errorf("the stale plan was applied:\n%s", now)
	}
}

// recordMeshFile stores a repository's mesh.json as the catalogue would.
func (m *mesh) recordMeshFile(url, commit, document, problem string) {
	m.t.Helper()
	_, err := m.Pool.Exec(m.t.Context(), `
INSERT INTO catalogue.mesh_files (repository_id, commit, blob, document, error, seen_at)
SELECT id, $2, '', nullif($3, '')::jsonb, $4, now() FROM catalogue.repositories WHERE url = $1
ON CONFLICT (repository_id) DO UPDATE SET commit = excluded.commit, document = excluded.document, error = excluded.error`, url, commit, document, problem)
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestApplyBehindUsesSelectedRepository(t *testing.T) {
	m := newMeshForExport(t)
	const other = "https://forge.example/other.git"
	m.run("apply", "--behind").wantExit(exitFailed).wantStderr("no state repository is set", "hint: select the repository that holds mesh.json: mesh repo state URL")
	m.run("apply", "--behind", "-f", "mesh.json").wantExit(exitUsage)

	// A mesh.json is ignored until its repository is selected with `mesh repo state`.
	commit := hex40("mesh.json")
	m.run("push", "--behind", "-y", "--timeout", "1s")
	m.recordMeshFile(repository, commit, changedDocument, "")
	if output := m.run("status").wantExit(exitDone); strings.Contains(output.stdout+output.stderr, "mesh.json") {
		t.Errorf("status mentions the mesh.json of an unselected repository:\n%s%s", output.stdout, output.stderr)
	}
	m.run("repo", "state", repository).wantExit(exitDone).wantStdout("is now the desired state")
	m.run("repo", "add", other, "--state").wantExit(exitFailed).
		wantStderr("already comes from the mesh.json of "+repository, "hint: run mesh repo state "+repository+" --off")

	line := "mesh.json of " + repository + " at " + commit[:12] + ": "
	m.run("repo", "show", other).wantExit(exitFailed) // the failed repo add must not have left the repository registered
	m.run("status").wantExit(exitDone).wantStdout(line+"11 differences; mesh apply --behind", "needs --prune for 1 removal\n")
	m.run("behind", "--exit-code").wantExit(exitBehind).wantStdout(line + "11 differences")
	if now := m.exportEntries(); now != documentedExport() {
		t.Fatalf("mesh.json was applied automatically:\n%s", now)
	}
	m.run("apply", "--behind", "-y", "--prune").wantExit(exitDone).wantStdout("applied: 4 added, 6 changed, 1 removed")
	if now := m.exportEntries(); now != changedDocument {
		t.Errorf("export differs from the applied document:\n%s", now)
	}
	m.run("status").wantExit(exitDone).wantStdout(line + "no differences")

	m.recordMeshFile("https://forge.example/more.git", commit, "", "")
	m.recordMeshFile(repository, commit, "", "mesh.json:1:2: wrong")
	m.run("behind").wantExit(exitDone).
		wantStderr("mesh.json of "+repository+" cannot be applied: mesh.json:1:2: wrong", "mesh.json of https://forge.example/more.git is ignored")
	m.run("apply", "--behind").wantExit(exitFailed).wantStderr("mesh.json:1:2: wrong")
	m.run("doctor").wantStdout("state.unusable")
	m.run("repo", "state", repository, "--off").wantExit(exitDone)
	m.run("apply", "--behind").wantExit(exitFailed).wantStderr("no state repository is set")
}

// Without a catalogue, the export must omit "repositories". An empty list would make `mesh apply --prune`
// remove every repository.
func TestExportOmitsRepositoriesWithoutCatalogue(t *testing.T) {
	m := newMesh(t)
	m.run("export").wantExit(exitDone).wantStdout(`"repositories": []`)
	if _, err := m.Pool.Exec(t.Context(), `UPDATE catalogue.instances SET led_at = NULL`); err != nil {
		t.Fatal(err)
	}
	if output := m.run("export").wantExit(exitDone).stdout; strings.Contains(output, "repositories") {
		t.Errorf("export contains a repositories list, want none:\n%s", output)
	}
}

func TestPruneKeepsWhatTheInstallerAssigned(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Join("n2")
	for _, module := range []string{"controller", "builder", "postgres", "banner"} {
		m.Source(module, "1")
		m.Hold(builtResult(module, "1", nil))
		m.run("assign", module, "--node", "n1").wantExit(exitDone)
	}
	m.run("assign", "builder", "--node", "n2").wantExit(exitDone)
	if exported := m.wantRoundTrip(`"builder", "node": "n2"`, "postgres"); strings.Contains(exported, `"builder", "node": "n1"`) || strings.Contains(exported, repository) {
		t.Errorf("the export has the installer's builder or repository:\n%s", exported)
	}
	m.applyDocument(`{"schema": 1, "repositories": [], "assignments": [{"module": "banner", "node": "n1"}]}`, "--prune").
		wantExit(exitDone).wantStdout("- assignment  builder@n2", "0 added, 0 changed, 1 removed")
	// Earlier releases exported both.
	m.applyDocument(`{"schema": 1, "repositories": [{"url": "`+repository+`"}],
		"assignments": [{"module": "banner", "node": "n1"}, {"module": "builder", "node": "n1"}]}`, "--prune").wantStdout("the mesh matches")
}
