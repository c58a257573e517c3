package catalogue_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// listConflictingSources returns the catalogue.sources rows that use a module name owned by another row.
func (r *catalogueFixture) listConflictingSources(module string) []sourceRow {
	var list []sourceRow
	for _, s := range r.listSources() {
		if s.Module == module && !s.Holder {
			list = append(list, s)
		}
	}
	return list
}

func TestNameConflictKeepsHolderAndReportsBothPaths(t *testing.T) {
	t.Parallel()
	one, two := testenv.Git(t), testenv.Git(t)
	one.Write("modules/db/module.json", moduleJSON("db"))
	first := one.Commit("first")
	two.Write("other/module.json", moduleJSON("db"))
	two.Write("fine/module.json", moduleJSON("fine"))
	second := two.Commit("first")
	r := startCatalogue(t)
	r.addRepository(one.URL(), "")
	r.waitForCommit(one.URL(), first)
	holder := r.loadModuleSource("db")
	r.addRepository(two.URL(), "")
	r.waitForCommit(two.URL(), second)
	if s := r.loadModuleSource("db"); s != holder {
		t.Errorf("holder = %+v, want it unchanged", s)
	}
	claims := r.listConflictingSources("db")
	if len(claims) != 1 || claims[0].State != "conflict" {
		t.Fatalf("claimants = %+v, want one conflict", claims)
	}
	for _, part := range []string{"modules/db/module.json in " + one.URL(), "other/module.json in " + two.URL(), "came first and is used"} {
		if !strings.Contains(claims[0].Error, part) {
			t.Errorf("error = %q, want it to contain %q", claims[0].Error, part)
		}
	}
	if s := r.loadModuleSource("fine"); s.State != "ok" {
		t.Errorf("unrelated module = %+v, want ok", s)
	}

	// Despite the name conflict, the module that owns the name still receives updates.
	one.Write("modules/db/file", "x")
	third := one.Commit("second")
	r.requestRefresh(one.URL())
	r.waitForCommit(one.URL(), third)
	if s := r.loadModuleSource("db"); s.Commit != third || s.URL != one.URL() {
		t.Errorf("holder = %+v, want the new commit of the first repository", s)
	}

	// When the module that owns the name is deleted, the conflicting module takes over the name.
	one.Run("rm", "-r", "--quiet", "modules/db")
	fourth := one.Commit("third")
	r.requestRefresh(one.URL())
	r.waitForCommit(one.URL(), fourth)
	if s := r.loadModuleSource("db"); s.State != "ok" || s.URL != two.URL() || s.Path != "other" || s.Error != "" {
		t.Errorf("holder = %+v, want the former claimant", s)
	}
	if len(r.listConflictingSources("db")) != 0 {
		t.Errorf("claimants = %+v, want none", r.listConflictingSources("db"))
	}
}

func TestMovedModuleKeepsIdentity(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 2)
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForRepositoryState(repo.URL(), "ok")
	tree := r.loadModuleSource("m0").Tree
	repo.Run("mv", "modules/m0", "moved")
	hash := repo.Commit("moved")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("m0"); s.Path != "moved" || s.State != "ok" || s.Tree != tree {
		t.Errorf("m0 = %+v, want ok at the new path with the same tree", s)
	}
	if len(r.listSources()) != 2 {
		t.Errorf("sources = %+v, want 2", r.listSources())
	}
	var moved []string
	if _ = json.Unmarshal(r.lastChangeEvent("sources")["moved"], &moved); !slices.Equal(moved, []string{"m0"}) {
		t.Errorf("moved modules = %v, want m0", moved)
	}

	// Swap two modules, then rename one in place.
	repo.Write("moved/module.json", moduleJSON("m1"))
	repo.Write("modules/m1/module.json", moduleJSON("m0"))
	hash = repo.Commit("swapped")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if a, b := r.loadModuleSource("m0"), r.loadModuleSource("m1"); a.Path != "modules/m1" || b.Path != "moved" || a.State != "ok" || b.State != "ok" {
		t.Errorf("m0 = %+v, m1 = %+v, want both ok with swapped paths", a, b)
	}
	repo.Write("moved/module.json", moduleJSON("renamed"))
	hash = repo.Commit("renamed")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("renamed"); s.State != "ok" || s.Path != "moved" {
		t.Errorf("renamed module = %+v, want ok at the same path", s)
	}
	if s := r.loadModuleSource("m1"); s.State != "removed" || !strings.Contains(s.Error, `"renamed"`) {
		t.Errorf("m1 = %+v, want removed with the new name in the error", s)
	}
}

func TestDeletedModuleIsOnlyMarkedRemoved(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 3)
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "main")
	r.waitForRepositoryState(repo.URL(), "ok")
	before := []sourceRow{r.loadModuleSource("m1"), r.loadModuleSource("m2")}
	repo.Remove("modules/m0")
	hash := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("m0"); s.State != "removed" || !strings.Contains(s.Error, hash[:12]) {
		t.Errorf("m0 = %+v, want removed with the commit in the error", s)
	}
	if after := []sourceRow{r.loadModuleSource("m1"), r.loadModuleSource("m2")}; !slices.Equal(before, after) {
		t.Errorf("other modules = %+v, want them unchanged", after)
	}
	if reasons := r.reasonsToRebuild("m0", nil); len(reasons) > 0 {
		t.Errorf("reasons for a removed module = %v, want none", reasons)
	}
	var removed []string
	if _ = json.Unmarshal(r.lastChangeEvent("sources")["removed"], &removed); !slices.Equal(removed, []string{"m0"}) {
		t.Errorf("removed modules = %v, want m0", removed)
	}

	// Deleting the branch changes the repository's state, but not the modules recorded from it.
	sources := r.listSources()
	repo.Run("branch", "other")
	repo.Run("symbolic-ref", "HEAD", "refs/heads/other")
	repo.Run("branch", "--delete", "--force", "main")
	r.requestRefresh(repo.URL())
	r.waitForRepositoryState(repo.URL(), "RefNotFound")
	if after := r.listSources(); !slices.Equal(sources, after) {
		t.Errorf("sources = %+v, want them unchanged", after)
	}

	// Add the deleted module back: it must be accepted under its old name.
	repo.Run("branch", "main")
	repo.Run("symbolic-ref", "HEAD", "refs/heads/main")
	repo.Write("modules/m0/module.json", moduleJSON("m0"))
	hash = repo.Commit("third")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("m0"); s.State != "ok" || len(r.listSources()) != 3 {
		t.Errorf("m0 = %+v, sources = %+v, want m0 ok and 3 sources", s, r.listSources())
	}
}

func TestRemoveRepositoryMarksModulesRemoved(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 2)
	hash := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	r.execSQL(`SELECT catalogue.request_remove_repository($1)`, repo.URL())
	r.eventually("m1 is removed", func() (bool, string) {
		s := r.loadModuleSource("m1")
		return s.State == "removed", s.State + ": " + s.Error
	})
	if s := r.loadModuleSource("m0"); s.State != "removed" || !strings.Contains(s.Error, "no longer watched") {
		t.Errorf("m0 = %+v, want removed as no longer watched", s)
	}
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("m0"); s.State != "ok" || len(r.listSources()) != 2 {
		t.Errorf("m0 = %+v, sources = %+v, want m0 ok and 2 sources", s, r.listSources())
	}
}

// Forgetting an environment frees its module names, and resets the reader column of each repository that waits
// for one. A poll that started earlier skips unchanged modules, so it must not overwrite the reset.
func TestRereadRequestedDuringFetchIsNotLost(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	var hold atomic.Bool
	release := make(chan struct{})
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if r.Method == http.MethodPost && hold.Swap(false) {
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		return w
	})
	r := startCatalogue(t, withPollInterval(time.Hour))
	r.addRepository(url, "")
	r.waitForCommit(url, first)
	parsed := r.counterValue("mesh_catalogue_parsed_total")

	repo.Write("README.md", "no module changes")
	second := repo.Commit("second")
	hold.Store(true)
	r.requestRefresh(url)
	testenv.Eventually(t, testenv.Timeout, "the fetch starts", func() bool { return !hold.Load() })
	r.execSQL(`UPDATE catalogue.repositories SET reader = 0`)
	close(release)
	r.waitForCommit(url, second)
	if got := r.counterValue("mesh_catalogue_parsed_total") - parsed; got != 1 {
		t.Errorf("the unchanged module was parsed %d more times, want 1", got)
	}
}
