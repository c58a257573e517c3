package catalogue_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestModuleIsBehindOnlyWhenItOrItsInputsChange(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("apps/module.json", moduleJSON("parent"))
	repo.Write("apps/web/module.json", `{"name": "web", "inputs": ["libs/words", "go.work"]}`)
	repo.Write("libs/words/a", "1")
	first := repo.Commit("without go.work")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), first)
	if s := r.listSources()[1]; s.State != "invalid" || !strings.Contains(s.Error, `apps/web/module.json: look up module input "go.work"`) {
		t.Fatalf("source = %+v, want it invalid for the missing input", s)
	}
	var built *catalogue.ManifestFacts
	for _, step := range []struct {
		file, content string
		behind        bool
	}{{"go.work", "1", true}, {"libs/other", "1", false}, {"libs/words/a", "2", true}, {"go.work", "2", true}} {
		repo.Write(step.file, step.content)
		commit := repo.Commit("change")
		r.requestRefresh(repo.URL())
		r.waitForCommit(repo.URL(), commit)
		if got := r.reasonsToRebuild("web", built); (len(got) > 0) != step.behind || (r.loadModuleSource("web").Commit == commit) != step.behind {
			t.Errorf("after changing %s: reasons = %v, source = %+v, want behind = %t", step.file, got, r.loadModuleSource("web"), step.behind)
		}
		built = r.simulateBuild("web")
	}
	if s, tree := r.loadModuleSource("parent"), repo.Run("rev-parse", "HEAD:apps"); s.Commit != first || s.Tree != tree {
		t.Errorf("module without inputs = %+v, want commit %s and tree %s", s, first, tree)
	}
}

func TestModuleRefusedByOlderRulesIsReadAgain(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("web/module.json", moduleJSON("web"))
	commit := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), commit)
	r.execSQL(`UPDATE catalogue.sources SET state = 'invalid', document = NULL, error = 'unknown field'`)
	r.execSQL(`UPDATE catalogue.repositories SET reader = 1`)
	r.requestRefresh(repo.URL())
	r.eventually("the module is valid", func() (bool, string) { return r.loadModuleSource("web").State == "ok", r.loadModuleSource("web").Error })
}
