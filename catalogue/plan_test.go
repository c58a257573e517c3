package catalogue

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"pgregory.net/rapid"
)

// fakeSourcesTable is an in-memory catalogue.sources table.
type fakeSourcesTable struct {
	rows   []*sourceRow
	lastID int64
}

func (m *fakeSourcesTable) applyCommit(c commit, files []moduleFile) {
	var rows []*sourceRow
	for _, r := range m.rows {
		copied := *r
		rows = append(rows, &copied)
	}
	planned := planSources(c, rows, files)
	drop := map[int64]bool{}
	for _, id := range planned.Delete {
		drop[id] = true
	}
	for _, r := range planned.Write {
		drop[r.ID] = r.ID != 0
	}
	m.rows = slices.DeleteFunc(m.rows, func(r *sourceRow) bool { return drop[r.ID] })
	for _, r := range planned.Write {
		if r.ID == 0 {
			m.lastID++
			r.ID = m.lastID
		}
		m.rows = append(m.rows, r)
	}
	slices.SortFunc(m.rows, func(a, b *sourceRow) int { return cmp.Compare(a.ID, b.ID) })
}

func (m *fakeSourcesTable) clone() *fakeSourcesTable {
	c := &fakeSourcesTable{lastID: m.lastID}
	for _, r := range m.rows {
		copied := *r
		c.rows = append(c.rows, &copied)
	}
	return c
}

func generateModuleFiles(t *rapid.T) []moduleFile {
	var files []moduleFile
	for _, place := range []string{"", "a", "b", "c"} {
		switch rapid.IntRange(0, 3).Draw(t, "kind") {
		case 0:
		case 1:
			files = append(files, moduleFile{Path: place, Tree: "t", Blob: "b", Error: "bad"})
		default:
			name := rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "name")
			files = append(files, moduleFile{Path: place, Tree: "t", Blob: "b", Module: name, Document: json.RawMessage(`{}`)})
		}
	}
	return files
}

// The test applies random commits from two repositories and checks the catalogue.sources table.
//
// Each path has at most one row. Each module name is owned by at most one row, and the name in a valid
// module.json always has an owner. A row keeps its name while its file exists. Applying the same commit again
// changes nothing.
func TestPlanSourcesInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := &fakeSourcesTable{}
		for i := range rapid.IntRange(1, 8).Draw(t, "commits") {
			id := rapid.Int64Range(1, 2).Draw(t, "repository")
			c := commit{Repository: id, URL: fmt.Sprintf("r%d", id), Hash: fmt.Sprint(i)}
			files := generateModuleFiles(t)
			before := table.clone()
			table.applyCommit(c, files)
			checkTableInvariants(t, before, table, c, files)
			again := table.clone()
			again.applyCommit(c, files)
			if !slices.EqualFunc(again.rows, table.rows, func(a, b *sourceRow) bool { return reflect.DeepEqual(a, b) }) {
				t.Fatalf("reapplying the commit changed %s to %s", formatRows(table.rows), formatRows(again.rows))
			}
		}
	})
}

func checkTableInvariants(t *rapid.T, before, after *fakeSourcesTable, c commit, files []moduleFile) {
	holders, places := map[string]*sourceRow{}, map[string]bool{}
	for _, r := range after.rows {
		if r.Holder {
			if holders[r.Module] != nil {
				t.Fatalf("%q has two holders in %s", r.Module, formatRows(after.rows))
			}
			holders[r.Module] = r
		}
		place := fmt.Sprint(r.Repository, "/", r.Path)
		if r.State != StateRemoved && places[place] {
			t.Fatalf("%s has two sources in %s", place, formatRows(after.rows))
		}
		places[place] = places[place] || r.State != StateRemoved
	}
	valid := map[string]string{}
	for _, file := range files {
		if !places[fmt.Sprint(c.Repository, "/", file.Path)] {
			t.Fatalf("path %q has no source in %s", file.Path, formatRows(after.rows))
		}
		if file.Document != nil {
			valid[file.Path] = file.Module
			if h := holders[file.Module]; h == nil || h.State == StateRemoved {
				t.Fatalf("%q has no holder in %s", file.Module, formatRows(after.rows))
			}
		}
	}
	for _, r := range before.rows {
		stays := r.Repository != c.Repository || valid[r.Path] == r.Module
		if r.Holder && r.State == StateOK && stays && holders[r.Module].ID != r.ID {
			t.Fatalf("holder %s lost its name in %s", formatRows([]*sourceRow{r}), formatRows(after.rows))
		}
	}
}

func formatRows(rows []*sourceRow) string {
	text := ""
	for _, r := range rows {
		text += fmt.Sprintf("[%d %s %s/%q %s holder=%t]", r.ID, r.Module, r.URL, r.Path, r.State, r.Holder)
	}
	return text
}

func TestUnchangedDirectoryKeepsNestedModules(t *testing.T) {
	table := &fakeSourcesTable{}
	c := commit{Repository: 1, URL: "r", Hash: "1"}
	doc := json.RawMessage(`{}`)
	table.applyCommit(c, []moduleFile{
		{Path: "", Module: "root", Document: doc}, {Path: "a", Module: "a", Document: doc},
		{Path: "a/b", Module: "b", Document: doc}, {Path: "ab", Module: "ab", Document: doc},
	})
	table.applyCommit(c, []moduleFile{{Path: "", Module: "root", Document: doc}, {Path: "a", Known: true}})
	states := map[string]string{}
	for _, r := range table.rows {
		states[r.Module] = r.State
	}
	if want := map[string]string{"root": "ok", "a": "ok", "b": "ok", "ab": "removed"}; !reflect.DeepEqual(states, want) {
		t.Errorf("states = %v, want %v", states, want)
	}
}

func TestBehindReasons(t *testing.T) {
	source := SourceFacts{State: StateOK, Commit: "c2", Tree: "t2"}
	current := &ManifestFacts{Commit: "c1", Tree: "t2", Recipe: "r"}
	old := &ManifestFacts{Commit: "c1", Tree: "t1", Recipe: "r"}
	movedTag := &ManifestFacts{Commit: "c1", Tree: "t2", Recipe: "r", Moved: []Moved{{"docker.io/library/a:1", "sha256:1", "sha256:2"}}}
	failed := &BuildFacts{ID: "7", Failed: true, Tree: "t2", Recipe: "r", Message: "no compiler"}
	for name, c := range map[string]struct {
		source    SourceFacts
		manifest  *ManifestFacts
		build     *BuildFacts
		recipe    string
		codes     []string
		state     string
		buildable bool // whether `mesh build --behind` builds the module
		retry     bool // whether `mesh build --behind --retry` builds the module
	}{
		"current":                       {source, current, nil, "r", nil, StateOK, false, false},
		"current though a build failed": {source, current, failed, "r", nil, StateOK, false, false},
		"never built":                   {source, nil, nil, "r", []string{NeverBuilt}, StateBehind, true, true},
		"source changed":                {source, old, nil, "r", []string{SourceChanged}, StateBehind, true, true},
		"recipe changed":                {source, current, nil, "r2", []string{RecipeChanged}, StateBehind, true, true},
		"both changed":                  {source, old, nil, "r2", []string{SourceChanged, RecipeChanged}, StateBehind, true, true},
		"an upstream tag moved":         {source, movedTag, nil, "r", []string{UpstreamMoved}, StateBehind, true, true},
		"artifacts lost": {source, &ManifestFacts{Commit: "c2", Tree: "t2", Recipe: "r", Lost: true}, nil, "r",
			[]string{ArtifactsLost}, StateBehind, true, true},
		"failed on this input":       {source, old, failed, "r", []string{SourceChanged, LastBuildFailed}, StateFailed, false, true},
		"failed, never built":        {source, nil, failed, "r", []string{NeverBuilt, LastBuildFailed}, StateFailed, false, true},
		"failed on another tree":     {source, old, &BuildFacts{Failed: true, Tree: "t1", Recipe: "r"}, "r", []string{SourceChanged}, StateBehind, true, true},
		"failed with another recipe": {source, old, failed, "r2", []string{SourceChanged, RecipeChanged}, StateBehind, true, true},
		"failed before its tree was known": {source, old, &BuildFacts{Failed: true, Commit: "c2", Recipe: "r"}, "r",
			[]string{SourceChanged, LastBuildFailed}, StateFailed, false, true},
		"failed before anything was known": {source, old, &BuildFacts{Failed: true, Recipe: "r"}, "r", []string{SourceChanged}, StateBehind, true, true},
		"removed":                          {SourceFacts{State: StateRemoved}, old, nil, "r", nil, StateRemoved, false, false},
		"invalid":                          {SourceFacts{State: StateInvalid}, nil, nil, "r", nil, StateInvalid, false, false},
		"conflict":                         {SourceFacts{State: StateConflict}, nil, nil, "r", nil, StateConflict, false, false},
	} {
		reasons := Behind(c.source, c.manifest, c.build, c.recipe)
		var codes []string
		for _, r := range reasons {
			codes = append(codes, r.Code)
			if r.Message == "" {
				t.Errorf("%s: reason %s has no message", name, r.Code)
			}
		}
		if !slices.Equal(codes, c.codes) || State(c.source, reasons) != c.state {
			t.Errorf("%s: reasons = %v, state = %s, want %v, %s", name, codes, State(c.source, reasons), c.codes, c.state)
		}
		if Buildable(reasons, false) != c.buildable || Buildable(reasons, true) != c.retry {
			t.Errorf("%s: Buildable = %t, with retry %t, want %t, %t",
				name, Buildable(reasons, false), Buildable(reasons, true), c.buildable, c.retry)
		}
	}
}

// When the fsnotify event queue overflows, events are lost: any repository may have new commits, and
// directory watches may be stale.
func TestWatcherRescansAfterOverflow(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"one/objects", "one/refs/heads", "two/objects", "two/refs"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"one", "two"} {
		if err := os.WriteFile(filepath.Join(root, name, "HEAD"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	woke := make(chan int64, 8)
	w := newWatcher(slog.New(slog.DiscardHandler), func(id int64) { woke <- id })
	if w.events == nil {
		t.Fatal("fsnotify is unavailable")
	}
	w.setDirectory(1, filepath.Join(root, "one"))
	w.setDirectory(2, filepath.Join(root, "two"))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); w.run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	w.events.Errors <- fsnotify.ErrEventOverflow
	got := map[int64]bool{}
	for len(got) < 2 {
		select {
		case id := <-woke:
			got[id] = true
		case <-time.After(10 * time.Second):
			t.Fatalf("changed repositories = %v, want 1 and 2", got)
		}
	}
}
