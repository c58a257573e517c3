package catalogue_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestBranchDeletedAndRecreatedAcrossRestart(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 2)
	first := repo.Commit("first")
	repo.Run("branch", "live")
	database := migrated.Database(t)
	url := repo.URL()
	r := startCatalogueOnDatabase(t, database)
	r.addRepository(url, "live")
	r.waitForCommit(url, first)
	repo.Run("branch", "-D", "live")
	r.requestRefresh(url)
	if x := r.waitForRepositoryState(url, "RefNotFound"); x.Commit != first || x.LastSuccess.Year() == 1970 {
		t.Errorf("repository = %+v, want its last commit and success time retained", x)
	}
	r.stop()
	repo.Remove("modules/m1")
	repo.Write("modules/m0/file", "two")
	second := repo.Commit("second")
	r = startCatalogueOnDatabase(t, database)
	r.requestRefresh(url)
	r.waitForRepositoryState(url, "RefNotFound")
	for _, module := range []string{"m0", "m1"} {
		if s := r.loadModuleSource(module); s.State != "ok" || s.Commit != first {
			t.Errorf("after deleting the branch, %s = %+v, want ok at the first commit", module, s)
		}
	}
	repo.Run("branch", "live")
	r.requestRefresh(url)
	r.waitForCommit(url, second)
	if s := r.loadModuleSource("m0"); s.State != "ok" || s.Commit != second {
		t.Errorf("m0 = %+v, want ok at the second commit", s)
	}
	if s := r.loadModuleSource("m1"); s.State != "removed" {
		t.Errorf("m1 = %+v, want removed", s)
	}
}

func TestTagsAndCommitsAsRefs(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	repo.Run("tag", "--annotate", "--message", "x", "v1")
	repo.Write("modules/m0/file", "two")
	second := repo.Commit("second")
	server := testenv.GitSSH(t, filepath.Dir(repo.Bare))
	name := filepath.Base(repo.Bare)
	r := startCatalogue(t)
	tagged, pinned := server.URL(name), repo.URL()
	r.addRepository(tagged, "v1")
	r.setCredential(tagged, server.Credential())
	r.waitForCommit(tagged, first)
	r.execSQL(`SELECT catalogue.request_remove_repository($1)`, tagged)
	r.eventually("m0 is removed", func() (bool, string) { s := r.loadModuleSource("m0"); return s.State == "removed", fmt.Sprint(s) })
	r.addRepository(pinned, first)
	r.waitForCommit(pinned, first)
	if x := r.loadRepository(pinned); x.HeadRef != "refs/tags/v1" {
		t.Errorf("repository = %+v, want head ref refs/tags/v1", x)
	}
	repo.Run("tag", "--delete", "v1")
	fetched, polls := r.counterValue("mesh_git_fetch_total"), r.counterValue("mesh_git_ls_remote_total")
	r.requestRefresh(pinned)
	r.eventually("another poll", func() (bool, string) { return r.counterValue("mesh_git_ls_remote_total") > polls, "not yet" })
	r.requestRefresh(pinned)
	r.eventually("a second poll", func() (bool, string) { return r.counterValue("mesh_git_ls_remote_total") > polls+1, "not yet" })
	if n := r.counterValue("mesh_git_fetch_total"); n != fetched {
		t.Errorf("pinned commit was fetched %d more times, want 0", n-fetched)
	}
	r.addRepository(tagged, "main")
	r.setCredential(tagged, server.Credential())
	r.waitForCommit(tagged, second)
}

// The test rotates a git credential. The repository's state must identify each kind of failure, the catalogue
// must recover without a restart, and no token may appear in the log or the database.
func TestCredentialRotation(t *testing.T) {
	t.Parallel()
	const old, rotated = "canary-old-token", "canary-new-token"
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	var accepted atomic.Value
	var down atomic.Bool
	accepted.Store(old)
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		_, token, _ := r.BasicAuth()
		switch {
		case down.Load():
			http.Error(w, "unavailable, token "+token, http.StatusServiceUnavailable)
			return nil
		case token != accepted.Load():
			http.Error(w, "unknown token "+token, http.StatusUnauthorized)
			return nil
		}
		return w
	})
	healthy := testenv.Git(t)
	healthy.Write("modules/h/module.json", moduleJSON("h"))
	healthy.Commit("beside it")
	log := &testenv.Buffer{}
	r := startCatalogue(t, func(c *catalogue.Config) {
		c.Log = slog.New(slog.NewTextHandler(log, nil))
	})
	r.addRepository(url, "")
	r.setCredential(url, &git.Credential{Password: old})
	r.addRepository(healthy.URL(), "")
	r.waitForCommit(url, first)
	accepted.Store(rotated)
	r.requestRefresh(url)
	if x := r.waitForRepositoryState(url, "AuthenticationFailed"); x.Commit != first {
		t.Errorf("repository = %+v, want the first commit retained", x)
	}
	down.Store(true)
	r.requestRefresh(url)
	r.waitForRepositoryState(url, "Unreachable")
	if s := r.loadModuleSource("m0"); s.State != "ok" {
		t.Errorf("m0 = %+v, want ok", s)
	}
	healthy.Write("modules/h/file", "x")
	healthyCommit := healthy.Commit("while the other is down")
	r.requestRefresh(healthy.URL())
	r.waitForCommit(healthy.URL(), healthyCommit)
	repo.Write("modules/m0/file", "two")
	second := repo.Commit("second")
	down.Store(false)
	r.setCredential(url, &git.Credential{Password: rotated})
	r.waitForCommit(url, second)
	for _, token := range []string{old, rotated} {
		if strings.Contains(log.String(), token) {
			t.Error("a token is in the log")
		}
		r.assertNotStored(token)
	}
}

// setCredential seals and stores a repository's credential, as the controller does.
func (r *catalogueFixture) setCredential(url string, credential *git.Credential) {
	r.t.Helper()
	plaintext, err := json.Marshal(credential)
	if err != nil {
		r.t.Fatal(err)
	}
	r.setSealedSecret(url, pki.RepositoryCredential, plaintext)
}

func (r *catalogueFixture) setSealedSecret(url, purpose string, plaintext []byte) {
	r.t.Helper()
	var version int64
	if err := r.pool.QueryRow(r.t.Context(), `SELECT catalogue.request_secret_version()`).Scan(&version); err != nil {
		r.t.Fatal(err)
	}
	sealed, err := pki.SealRepository(r.key.Public, purpose, url, version, plaintext)
	if err != nil {
		r.t.Fatal(err)
	}
	r.execSQL(`SELECT catalogue.request_set_secret($1, $2, 'kind', $3, $4)`, url, purpose, version, []schema.Sealed{sealed})
}

// assertNotStored fails the test if text appears in the catalogue's tables.
func (r *catalogueFixture) assertNotStored(text string) {
	r.t.Helper()
	for _, table := range []string{"repositories", "sources", "changes", "secrets", "sealed", "hooks"} {
		var n int
		if err := r.pool.QueryRow(r.t.Context(), `SELECT count(*) FROM catalogue.`+table+` t WHERE t::text LIKE '%' || $1 || '%'`, text).Scan(&n); err != nil {
			r.t.Fatal(err)
		}
		if n > 0 {
			r.t.Errorf("%d rows of %s contain %q", n, table, text)
		}
	}
}

// The catalogue watches one repository over every git transport, while the test changes its branches, tags
// and history. Each transport has its own URL, so the catalogue sees several repositories with the same
// module. All but the first report a module name conflict.
func TestRepositoryChangesOverEveryTransport(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	r := startCatalogue(t)
	remotes := repo.Remotes()
	for _, remote := range remotes {
		r.addRepository(remote.URL, "")
		if remote.Credential != nil {
			r.waitForRepositoryState(remote.URL, "AuthenticationFailed")
			r.setCredential(remote.URL, remote.Credential)
		}
	}
	refreshEach := func(check func(url string)) {
		t.Helper()
		for _, remote := range remotes {
			r.requestRefresh(remote.URL)
			check(remote.URL)
		}
	}
	refreshEach(func(url string) { r.waitForRepositoryState(url, "EmptyRepository") })

	writeModules(repo, 1)
	first := repo.Commit("the first push")
	refreshEach(func(url string) { r.waitForCommit(url, first) })
	built := r.simulateBuild("m0")

	if err := os.Chmod(filepath.Join(repo.Dir, "modules/m0/file"), 0o755); err != nil {
		t.Fatal(err)
	}
	executable := repo.Commit("change only the mode")
	refreshEach(func(url string) { r.waitForCommit(url, executable) })
	if len(r.reasonsToRebuild("m0", built)) == 0 {
		t.Error("module is not behind after a file became executable")
	}

	repo.Run("commit", "--quiet", "--amend", "--message", "forced")
	repo.Run("reflog", "expire", "--expire=now", "--all")
	repo.Run("gc", "--quiet", "--prune=now")
	forced := repo.Run("rev-parse", "HEAD")
	refreshEach(func(url string) { r.waitForCommit(url, forced) })

	repo.Run("branch", "--move", "main", "trunk")
	refreshEach(func(url string) {
		r.eventually("the renamed branch", func() (bool, string) {
			x := r.loadRepository(url)
			return x.State == "ok" && x.HeadRef == "refs/heads/trunk", fmt.Sprintf("%+v", x)
		})
	})
	repo.Run("symbolic-ref", "HEAD", "refs/heads/gone")
	refreshEach(func(url string) {
		if x := r.waitForRepositoryState(url, "RefNotFound"); x.Commit != forced || !strings.Contains(x.Message, "HEAD") {
			t.Errorf("dangling HEAD: repository = %+v, want the last commit and a message about HEAD", x)
		}
	})
	repo.Run("symbolic-ref", "HEAD", "refs/heads/trunk")
	refreshEach(func(url string) { r.waitForCommit(url, forced) })

	for i, annotated := range [][]string{{}, {"--annotate", "--message", "x"}} {
		tag := fmt.Sprint("v", i)
		repo.Run(append([]string{"tag", tag}, annotated...)...)
		for _, remote := range remotes {
			r.addRepository(remote.URL, tag)
		}
		before := repo.Run("rev-parse", "HEAD")
		refreshEach(func(url string) { r.waitForCommit(url, before) })
		repo.Write("modules/m0/file", tag)
		after := repo.Commit("the tag moves")
		repo.Run(append([]string{"tag", "--force", tag}, annotated...)...)
		refreshEach(func(url string) { r.waitForCommit(url, after) })
	}
}
