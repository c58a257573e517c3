package catalogue_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// reasonsToRebuild returns why a module needs a build, by comparing its catalogue entry with manifest.
func (r *catalogueFixture) reasonsToRebuild(module string, manifest *catalogue.ManifestFacts) []catalogue.Reason {
	r.t.Helper()
	s := r.loadModuleSource(module)
	return catalogue.Behind(catalogue.SourceFacts{State: s.State, Commit: s.Commit, Tree: s.Tree}, manifest, nil, "recipe")
}

// simulateBuild returns the manifest that a build of the module's current source would record.
func (r *catalogueFixture) simulateBuild(module string) *catalogue.ManifestFacts {
	r.t.Helper()
	s := r.loadModuleSource(module)
	return &catalogue.ManifestFacts{Digest: "sha256:x", Commit: s.Commit, Tree: s.Tree, Recipe: "recipe"}
}

func TestRenamedModuleFileReportsExpectedPath(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("modules/db/module.json", moduleJSON("db"))
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForRepositoryState(repo.URL(), "ok")
	repo.Run("mv", "modules/db/module.json", "modules/db/mesh.json")
	hash := repo.Commit("renamed")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("db"); s.State != "removed" || !strings.HasPrefix(s.Error, "modules/db/module.json: ") {
		t.Errorf("source = %+v, want removed with the expected path in the error", s)
	}
}

func TestModulesAreFoundInRootAndSubdirectories(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 67)
	repo.Write("module.json", moduleJSON("root"))
	hash := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	sources := r.listSources()
	if len(sources) != 68 || r.loadModuleSource("root").Path != "" {
		t.Fatalf("got %d sources, want 68 including the root", len(sources))
	}
	for _, s := range sources {
		if s.State != "ok" || !s.Document || len(r.reasonsToRebuild(s.Module, nil)) != 1 {
			t.Errorf("source = %+v, want it valid and never built", s)
		}
	}
}

func TestUnrelatedCommitLeavesModuleCurrent(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 2)
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForRepositoryState(repo.URL(), "ok")
	m0, m1 := r.simulateBuild("m0"), r.simulateBuild("m1")
	repo.Write("modules/m1/file", "two")
	repo.Write("README", "elsewhere")
	hash := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	later := *m0 // a manifest of the unchanged module, as if it were built from the newer commit
	later.Commit = hash
	for _, built := range []*catalogue.ManifestFacts{m0, &later} {
		if reasons := r.reasonsToRebuild("m0", built); len(reasons) > 0 {
			t.Errorf("m0 built from %s: reasons = %v, want none", built.Commit, reasons)
		}
	}
	reasons := r.reasonsToRebuild("m1", m1)
	if len(reasons) != 1 || reasons[0].Code != catalogue.SourceChanged {
		t.Fatalf("m1 reasons = %v, want SourceChanged", reasons)
	}
	if want := fmt.Sprintf("from commit %s to %s", m1.Commit[:12], hash[:12]); !strings.Contains(reasons[0].Message, want) {
		t.Errorf("message = %q, want it to contain %q", reasons[0].Message, want)
	}
}

func TestModuleIsBehindAfterCommit(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForRepositoryState(repo.URL(), "ok")
	built := r.simulateBuild("m0")
	if reasons := r.reasonsToRebuild("m0", built); len(reasons) > 0 {
		t.Fatalf("reasons before the commit = %v, want none", reasons)
	}
	repo.Write("modules/m0/file", "two")
	hash := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if reasons := r.reasonsToRebuild("m0", built); len(reasons) == 0 {
		t.Error("module is not behind after the commit")
	}
}

func TestUpstreamWithoutTagOrDigestIsInvalid(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	for name, reference := range map[string]string{"bare": "postgres", "port": "localhost:5000/postgres", "pinned": "localhost:5000/postgres:16"} {
		repo.Write(name+"/module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"db": {"kind": "upstream", "reference": %q}}}`, name, reference))
	}
	hash := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	for _, s := range r.listSources() {
		want := map[bool]string{true: "ok", false: "invalid"}[s.Path == "pinned"]
		if s.State != want || (want == "invalid" && !strings.Contains(s.Error, "with a tag or a digest")) {
			t.Errorf("%s: state = %s, error = %q, want %s", s.Path, s.State, s.Error, want)
		}
	}
	if n := len(r.listSources()); n != 3 {
		t.Errorf("got %d sources, want 3", n)
	}
}

// The stored ref must remain the branch name, so that later commits are also detected.
func TestTrackedRefIsNeverPinned(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "main")
	r.waitForRepositoryState(repo.URL(), "ok")
	for i := range 3 {
		built := r.simulateBuild("m0")
		repo.Write("modules/m0/file", fmt.Sprint("change ", i))
		hash := repo.Commit("next")
		r.requestRefresh(repo.URL())
		r.waitForCommit(repo.URL(), hash)
		if x := r.loadRepository(repo.URL()); x.Ref != "main" || x.HeadRef != "refs/heads/main" {
			t.Errorf("repository = %+v, want ref main", x)
		}
		if len(r.reasonsToRebuild("m0", built)) == 0 {
			t.Errorf("module is not behind after commit %d", i)
		}
	}
}

func TestChangeToOneModuleCostsOneFetchAndParse(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 200)
	first := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), first)
	built := map[string]*catalogue.ManifestFacts{}
	for _, s := range r.listSources() {
		built[s.Module] = r.simulateBuild(s.Module)
	}
	polls, fetches := r.counterValue("mesh_git_ls_remote_total"), r.counterValue("mesh_git_fetch_total")
	parses := r.counterValue("mesh_catalogue_parsed_total")
	if polls != 1 || fetches != 1 || parses != 200 {
		t.Errorf("first poll: %d ls-remotes, %d fetches, %d parses; want 1, 1, 200", polls, fetches, parses)
	}
	repo.Write("modules/m17/file", "two")
	hash := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	a := r.counterValue("mesh_git_ls_remote_total") - polls
	f := r.counterValue("mesh_git_fetch_total") - fetches
	p := r.counterValue("mesh_catalogue_parsed_total") - parses
	if a != 1 || f != 1 || p != 1 {
		t.Errorf("second poll: %d ls-remotes, %d fetches, %d parses; want one of each", a, f, p)
	}
	var behind []string
	for name, manifest := range built {
		if len(r.reasonsToRebuild(name, manifest)) > 0 {
			behind = append(behind, name)
		}
	}
	if !slices.Equal(behind, []string{"m17"}) {
		t.Errorf("modules behind = %v, want m17", behind)
	}
	var changed []string
	data := r.lastChangeEvent("sources")
	if err := json.Unmarshal(data["changed"], &changed); err != nil || !slices.Equal(changed, []string{"m17"}) {
		t.Errorf("change event lists %s, want m17", data["changed"])
	}
}

func (r *catalogueFixture) lastChangeEvent(kind string) map[string]json.RawMessage {
	r.t.Helper()
	var data map[string]json.RawMessage
	err := r.pool.QueryRow(r.t.Context(), `SELECT data FROM catalogue.changes WHERE kind = $1 ORDER BY id DESC LIMIT 1`, kind).Scan(&data)
	if err != nil {
		r.t.Fatal(err)
	}
	return data
}

// A git commit, its modules and its change event are stored in one transaction. If inserting the event fails,
// nothing is stored and the poll is retried.
func TestCommitAndChangeEventAreAtomic(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 3)
	first := repo.Commit("first")
	r := startCatalogue(t, withPollInterval(time.Second))
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), first)
	r.execSQL(`CREATE SEQUENCE public.refused; CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS
$$ BEGIN PERFORM nextval('public.refused'); RAISE EXCEPTION 'no'; END $$;
CREATE TRIGGER refuse BEFORE INSERT ON catalogue.changes FOR EACH ROW EXECUTE FUNCTION public.refuse()`)
	before := r.listSources()
	repo.Write("modules/m1/file", "two")
	second := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.eventually("the trigger rejects a change event", func() (bool, string) {
		var n int
		_ = r.pool.QueryRow(t.Context(), `SELECT last_value FROM public.refused WHERE is_called`).Scan(&n)
		return n > 0, fmt.Sprint(n)
	})
	if got := r.loadRepository(repo.URL()); got.Commit != first || got.State != "ok" {
		t.Errorf("repository = %+v, want ok at the first commit", got)
	}
	if after := r.listSources(); !slices.Equal(after, before) {
		t.Errorf("sources = %+v, want them unchanged", after)
	}
	r.execSQL(`DROP TRIGGER refuse ON catalogue.changes`)
	r.waitForCommit(repo.URL(), second)
	if s := r.loadModuleSource("m1"); s.Commit != second {
		t.Errorf("m1 = %+v, want the second commit", s)
	}
}

func TestIdlePollsWriteNothing(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	r := startCatalogue(t, withPollInterval(time.Second))
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	versions := func() (repository, others string, checked time.Time) {
		err := r.pool.QueryRow(t.Context(), `SELECT xmin::text,
(SELECT xmin::text FROM catalogue.sources) || ' ' || (SELECT count(*) FROM catalogue.changes), last_checked
FROM catalogue.repositories`).Scan(&repository, &others, &checked)
		if err != nil {
			t.Fatal(err)
		}
		return repository, others, checked
	}
	repositoryBefore, othersBefore, checkedBefore := versions()
	polls := r.counterValue("mesh_git_ls_remote_total")
	r.eventually("three more polls", func() (bool, string) {
		n := r.counterValue("mesh_git_ls_remote_total") - polls
		return n >= 3, fmt.Sprint(n)
	})
	repository, others, checked := versions()
	if others != othersBefore {
		t.Errorf("source version and event count changed from %s to %s", othersBefore, others)
	}
	// The catalogue updates last_checked after ten poll intervals, which can pass on a busy machine.
	if elapsed := checked.Sub(checkedBefore); repository != repositoryBefore && elapsed < 10*time.Second {
		t.Errorf("the repository's row was rewritten, and last_checked advanced by only %s", elapsed)
	}
}

func TestForcePushIsRecorded(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 2)
	repo.Commit("first")
	repo.Write("modules/m0/file", "two")
	repo.Commit("second")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "main")
	r.waitForRepositoryState(repo.URL(), "ok")
	repo.Run("checkout", "--quiet", "--orphan", "fresh")
	repo.Write("modules/m0/file", "rewritten")
	repo.Remove("modules/m1")
	rewritten := repo.Commit("another history")
	repo.Run("branch", "--force", "main", "fresh")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), rewritten)
	if s := r.loadModuleSource("m0"); s.Commit != rewritten || s.State != "ok" {
		t.Errorf("m0 = %+v, want ok at the rewritten commit", s)
	}
	if s := r.loadModuleSource("m1"); s.State != "removed" {
		t.Errorf("m1 = %+v, want removed", s)
	}
}

func TestEmptyRepositoryIsReadAfterFirstPush(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	r := startCatalogue(t)
	for _, url := range []string{repo.URL(), "file://" + repo.Bare} {
		r.addRepository(url, "")
		if x := r.waitForRepositoryState(url, "EmptyRepository"); x.Modules != 0 || x.LastSuccess.Year() != 1970 {
			t.Errorf("repository = %+v, want no modules and no successful poll", x)
		}
	}
	writeModules(repo, 1)
	hash := repo.Commit("first")
	for _, url := range []string{repo.URL(), "file://" + repo.Bare} {
		r.requestRefresh(url)
		r.waitForCommit(url, hash)
	}
}

func TestInvalidModuleFilesFailIndividually(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 3)
	repo.Write("bad/unknown/module.json", "{\n  \"name\": \"unknown\",\n  \"features\": {}\n}\n")
	repo.Write("bad/nul/module.json", `{"name": "nul", "description": "a\u0000b"}`)
	repo.Write("bad/large/module.json", `{"name": "large", "description": "`+strings.Repeat("x", 300<<10)+`"}`)
	repo.Write("bad/link-target", moduleJSON("link"))
	repo.Run("config", "core.symlinks", "true")
	repo.Write("bad/binary/module.json", "\xff\xfe\x00")
	repo.Run("update-index", "--add", "--cacheinfo", "120000,"+repo.Run("hash-object", "-w", "modules/m0/file")+",bad/link/module.json")
	tree := repo.Run("add", "--all", "modules", "bad/unknown", "bad/nul", "bad/large", "bad/binary") + repo.Run("write-tree")
	hash := repo.Run("commit-tree", "-m", "first", tree)
	repo.Run("update-ref", "refs/heads/main", hash)
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	invalid := map[string]string{}
	for _, s := range r.listSources() {
		if s.State == "invalid" && !s.Holder && !s.Document {
			invalid[s.Path] = s.Error
		}
	}
	for path, want := range map[string]string{
		"bad/unknown": "bad/unknown/module.json:3:", "bad/nul": "", "bad/large": "larger than 256 KiB",
		"bad/link": "is a link", "bad/binary": "bad/binary/module.json:1:",
	} {
		if got, ok := invalid[path]; !ok || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
	if len(r.reasonsToRebuild("m0", nil)) != 1 || len(invalid) != 5 {
		t.Errorf("invalid sources = %v, want 5, with m0 unaffected", invalid)
	}

	// A module still owns its name while its module.json is invalid, and recovers when the file is fixed.
	repo.Run("read-tree", hash)
	repo.Write("modules/m0/module.json", "{")
	repo.Run("add", "modules/m0")
	second := repo.Run("commit-tree", "-p", hash, "-m", "second", repo.Run("write-tree"))
	repo.Run("update-ref", "refs/heads/main", second)
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), second)
	if s := r.loadModuleSource("m0"); s.State != "invalid" || !strings.Contains(s.Error, "modules/m0/module.json:1:") {
		t.Errorf("m0 = %+v, want invalid with a syntax error", s)
	}
	if reasons := r.reasonsToRebuild("m0", nil); len(reasons) > 0 {
		t.Errorf("reasons for an invalid source = %v, want none", reasons)
	}
	repo.Run("update-ref", "refs/heads/main", hash)
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
	if s := r.loadModuleSource("m0"); s.State != "ok" || s.Error != "" {
		t.Errorf("m0 = %+v, want ok", s)
	}
}

func TestCommitSubjectIsRecordedAsOneLine(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("module.json", moduleJSON("shop"))
	hash := repo.Commit("<b>Fix</b>\x1b[2J " + strings.Repeat("é", 300) + "\n\nThe body is not recorded.")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	var subject, author string
	if err := r.pool.QueryRow(t.Context(), `SELECT subject, author FROM catalogue.commits WHERE hash = $1`, hash).Scan(&subject, &author); err != nil {
		t.Fatal(err)
	}
	if want := "<b>Fix</b> [2J " + strings.Repeat("é", 184) + "…"; subject != want || author == "" {
		t.Errorf("subject = %q by %q, want %q and an author", subject, author, want)
	}
}
