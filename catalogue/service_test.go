package catalogue_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestPollFailureReasonsAndRecovery(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	private := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
		http.Error(w, "who are you?", http.StatusUnauthorized)
	}))
	t.Cleanup(private.Close)
	closedPort := fmt.Sprintf("http://127.0.0.1:%d/x.git", testenv.FreePort(t))
	r := startCatalogue(t)
	for url, reason := range map[string]string{
		private.URL + "/x.git": "AuthenticationFailed",
		closedPort:             "Unreachable",
		strings.TrimSuffix(repo.URL(), ".git") + "-no.git": "RepositoryNotFound",
		t.TempDir():                   "RepositoryNotFound",
		"/does/not/exist":             "Unreachable",
		"ssh://git@127.0.0.1:1/x.git": "AuthenticationFailed",
	} {
		r.addRepository(url, "")
		if x := r.waitForRepositoryState(url, reason); x.Message == "" {
			t.Errorf("%s: no message", url)
		}
	}
	r.addRepository(repo.URL(), "later")
	if x := r.waitForRepositoryState(repo.URL(), "RefNotFound"); !strings.Contains(x.Message, `"later"`) {
		t.Errorf("message = %q, want it to contain the ref", x.Message)
	}
	repo.Run("branch", "later")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), hash)
}

func TestAddRepositoryRejectsUnsafeURLsAndRefs(t *testing.T) {
	t.Parallel()
	r := startCatalogue(t)
	for _, url := range []string{
		"https://user:canary-secret@example.org/x.git", "https://canary-token@example.org/x", "ssh://git:canary@example.org/x",
		"ext::sh -c true", "-upload-pack=x", "relative/path", "", "http://example.org/a b", "https://example.org/x\n",
	} {
		_, err := r.pool.Exec(t.Context(), `SELECT catalogue.request_add_repository($1, '', '')`, url)
		if err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%q: error = %v, want a rejection without the credential", url, err)
		}
	}
	for _, ref := range []string{"-x", "a..b", "a b", "refs/heads/*", "/x"} {
		if _, err := r.pool.Exec(t.Context(), `SELECT catalogue.request_add_repository('https://example.org/x', $1, '')`, ref); err == nil {
			t.Errorf("ref %q is accepted", ref)
		}
	}
}

func TestSilentServerTimesOut(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	r := startCatalogue(t, func(c *catalogue.Config) { c.AskTimeout = 200 * time.Millisecond })
	url := fmt.Sprintf("http://%s/silent.git", silent.Addr())
	r.addRepository(url, "")
	if x := r.waitForRepositoryState(url, "Unreachable"); !strings.Contains(x.Message, ": timed out") {
		t.Errorf("message = %q, want a timeout", x.Message)
	}
}

// The catalogue limits how many repositories it polls at once. Newly added or failing repositories whose git
// servers hang must not use up that limit, or a healthy repository would never be polled.
func TestHangingServersDoNotBlockHealthyRepository(t *testing.T) {
	t.Parallel()
	var hangs atomic.Bool
	var hanging atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if hangs.Load() {
			hanging.Add(1)
			<-t.Context().Done()
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	r := startCatalogue(t, func(c *catalogue.Config) { c.Poll, c.Asks, c.AskTimeout = time.Second, 4, time.Hour })
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	url := func(kind string, i int) string { return fmt.Sprintf("%s/%s-%d.git", server.URL, kind, i) }
	for i := range 6 {
		r.addRepository(url("failing", i), "")
		r.waitForRepositoryState(url("failing", i), "Unreachable")
	}
	hangs.Store(true)
	for i := range 6 {
		r.requestRefresh(url("failing", i))
		r.addRepository(url("new", i), "")
	}
	testenv.Eventually(t, testenv.Timeout, "two requests hang", func() bool { return hanging.Load() >= 2 })
	for i := range 3 {
		repo.Write("modules/m0/file", fmt.Sprint(i))
		hash := repo.Commit("next")
		r.requestRefresh(repo.URL())
		r.waitForCommit(repo.URL(), hash)
	}
}

// While the fetch of a previously healthy repository stalls, other repositories are still polled.
func TestStalledFetchDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	bad, good := testenv.Git(t), testenv.Git(t)
	bad.Write("bad/module.json", moduleJSON("bad"))
	bad.Commit("first")
	writeModules(good, 1)
	good.Commit("first")
	var hangs atomic.Bool
	hanging := make(chan struct{}, 1)
	url := bad.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if hangs.Load() && r.Method == http.MethodPost {
			_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
			hanging <- struct{}{}
			<-r.Context().Done()
			return nil
		}
		return w
	})
	r := startCatalogue(t)
	r.addRepository(url, "")
	r.waitForRepositoryState(url, "ok")
	r.addRepository(good.URL(), "")
	r.waitForRepositoryState(good.URL(), "ok")
	hangs.Store(true)
	bad.Commit("second")
	r.requestRefresh(url)
	<-hanging
	for i := range 3 {
		good.Write("modules/m0/file", fmt.Sprint(i))
		hash := good.Commit("next")
		r.requestRefresh(good.URL())
		r.waitForCommit(good.URL(), hash)
	}
	if len(hanging) > 0 {
		t.Error("test is ineffective: the stalled fetch ended before the other polls")
	}
}

// The poll interval is an hour, so only the file system watch can detect the test's commits.
func TestDirectoryWatchDetectsCommits(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	r := startCatalogue(t)
	local := "file://" + repo.Bare
	r.addRepository(local, "main")
	r.execSQL(`SELECT catalogue.request_add_repository($1, 'main', $2)`, repo.URL(), repo.Bare)
	r.waitForCommit(local, hash)
	r.waitForCommit(repo.URL(), hash)
	commit := func(message string) {
		t.Helper()
		repo.Write("modules/m0/file", message)
		hash := repo.Commit(message)
		r.waitForCommit(local, hash)
		r.waitForCommit(repo.URL(), hash)
	}
	commit("a loose ref, replaced by a rename")
	repo.Run("pack-refs", "--all", "--prune")
	commit("after packing, the loose ref is a new file")
	repo.Run("checkout", "--quiet", "-b", "a/b/c")
	r.execSQL(`SELECT catalogue.request_add_repository($1, 'a/b/c', '')`, local)
	r.execSQL(`SELECT catalogue.request_add_repository($1, 'a/b/c', $2)`, repo.URL(), repo.Bare)
	commit("in directories that did not exist")
	repo.Run("gc", "--quiet", "--prune=now")
	commit("after everything was packed")
}

func TestReplacedDirectoryIsWatchedAgain(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	r := startCatalogue(t)
	local := "file://" + repo.Bare
	r.addRepository(local, "main")
	r.waitForCommit(local, hash)
	for i := range 2 {
		replacement := filepath.Join(filepath.Dir(repo.Bare), fmt.Sprintf("replacement-%d", i))
		if err := os.CopyFS(replacement, os.DirFS(repo.Bare)); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(repo.Bare, repo.Bare+fmt.Sprintf("-old-%d", i)); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(replacement, repo.Bare); err != nil {
			t.Fatal(err)
		}
		// Commit twice to check that the catalogue watches the replacement directory. The first commit may be
		// found without a watch, because renaming the directory triggers a poll.
		for range 2 {
			repo.Write("modules/m0/file", fmt.Sprint(i, time.Now().UnixNano()))
			r.waitForCommit(local, repo.Commit("into the replacement"))
		}
	}
	if err := os.Rename(repo.Bare, repo.Bare+"-gone"); err != nil {
		t.Fatal(err)
	}
	r.waitForRepositoryState(local, "Unreachable")
	if err := os.Rename(repo.Bare+"-gone", repo.Bare); err != nil {
		t.Fatal(err)
	}
	r.waitForRepositoryState(local, "ok")
}

func TestPollingDetectsCommitWithoutWatch(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	hash := repo.Commit("first")
	r := startCatalogue(t, withPollInterval(time.Second))
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	repo.Write("modules/m0/file", "two")
	r.waitForCommit(repo.URL(), repo.Commit("second"))
}

func TestSuspendedRepositoryIsNotPolled(t *testing.T) {
	t.Parallel()
	suspended, clock := testenv.Git(t), testenv.Git(t)
	writeModules(suspended, 1)
	first := suspended.Commit("first")
	clock.Commit("first")
	r := startCatalogue(t, withPollInterval(time.Second))
	r.addRepository(suspended.URL(), "")
	r.addRepository(clock.URL(), "")
	r.waitForCommit(suspended.URL(), first)
	r.execSQL(`SELECT catalogue.request_suspend_repository($1, true)`, suspended.URL())
	r.eventually("suspended repositories", func() (bool, string) {
		n := r.gaugeValue("mesh_catalogue_repositories", "suspended")
		return n == 1, fmt.Sprint(n)
	})
	second := suspended.Commit("second")
	for i := range 3 { // let several poll intervals pass, by waiting for commits to an unsuspended repository
		clock.Write("file", fmt.Sprint(i))
		r.waitForCommit(clock.URL(), clock.Commit("next"))
	}
	if x := r.loadRepository(suspended.URL()); x.Commit != first {
		t.Errorf("suspended repository = %+v, want the first commit", x)
	}
	r.execSQL(`SELECT catalogue.request_suspend_repository($1, false)`, suspended.URL())
	r.waitForCommit(suspended.URL(), second)
}

func TestStandbyTakesOverFromFailedLeader(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	url := migrated.Database(t)
	a, b := startCatalogueOnDatabase(t, url), startCatalogueOnDatabase(t, url)
	a.addRepository(repo.URL(), "")
	a.waitForCommit(repo.URL(), first)
	if n := a.counterValue("mesh_git_fetch_total") + b.counterValue("mesh_git_fetch_total"); n != 1 {
		t.Errorf("two catalogues made %d fetches, want 1", n)
	}
	leader, standby := a, b
	if b.counterValue("mesh_git_fetch_total") == 1 {
		leader, standby = b, a
	}
	// If the standby is not yet queued for the lock, the old leader can reconnect and acquire it again.
	leader.eventually("the standby waits for the leader lock", func() (bool, string) {
		var n int
		err := leader.pool.QueryRow(t.Context(), `SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted
AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`).Scan(&n)
		return err == nil && n == 1, fmt.Sprint(n, err)
	})
	leader.execSQL(`SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND granted
AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`)
	leader.eventually("the standby leads", func() (bool, string) { return standby.service.Leading(), "not leading" })
	repo.Write("modules/m0/file", "two")
	second := repo.Commit("second")
	leader.eventually("a new leader records the commit", func() (bool, string) {
		leader.requestRefresh(repo.URL())
		return leader.loadRepository(repo.URL()).Commit == second, "not recorded"
	})
	leader.eventually("the standby polls", func() (bool, string) { return standby.counterValue("mesh_git_ls_remote_total") > 0, "no poll" })
}

// After PostgreSQL restarts, the catalogue reconnects and records the commits made during the outage.
func TestLongCatalogueRecoversFromPostgresRestart(t *testing.T) {
	t.Parallel()
	server := newPostgres(t)
	server.start()
	url := server.recipe.URL(foundation.DefaultDatabaseUser, server.recipe.Password, "postgres")
	if err := migrated.Prepare(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	repos := make([]*testenv.Repo, 5)
	r := startCatalogueOnDatabase(t, url, withPollInterval(time.Second))
	for i := range repos {
		repos[i] = testenv.Git(t)
		repos[i].Write("m/module.json", moduleJSON(fmt.Sprintf("r%d", i)))
		hash := repos[i].Commit("first")
		r.addRepository(repos[i].URL(), "")
		r.waitForCommit(repos[i].URL(), hash)
	}
	server.stop()
	hashes := make([]string, len(repos))
	for i, repo := range repos {
		repo.Write("m/file", "while the database is down")
		hashes[i] = repo.Commit("second")
	}
	server.start()
	for i, repo := range repos {
		r.waitForCommit(repo.URL(), hashes[i])
		if s := r.loadModuleSource(fmt.Sprintf("r%d", i)); s.Commit != hashes[i] || s.State != "ok" {
			t.Errorf("source = %+v, want ok at the second commit", s)
		}
	}
	// LISTEN/NOTIFY must also work again after the PostgreSQL restart.
	r.addRepository("/does/not/exist", "")
	r.waitForRepositoryState("/does/not/exist", "Unreachable")
}

// postgres is a dedicated server that a test can restart.
type postgres struct {
	t      *testing.T
	recipe foundation.Postgres
	quit   func()
}

func newPostgres(t *testing.T) *postgres {
	t.Helper()
	dir, err := os.MkdirTemp("", "catalogue-postgres-")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	p := &postgres{t: t, recipe: foundation.Postgres{
		Dir: filepath.Join(dir, "server"), Port: testenv.FreePort(t), Password: "test",
		Settings: map[string]string{"shared_buffers": "32MB"},
	}}
	if os.Geteuid() == 0 {
		p.recipe.User = "postgres"
	}
	t.Cleanup(func() {
		p.stop()
		_ = os.RemoveAll(dir)
	})
	if err := p.recipe.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *postgres) start() {
	p.t.Helper()
	command, err := p.recipe.Command()
	if err != nil {
		p.t.Fatal(err)
	}
	cmd, err := command.Cmd(context.Background())
	if err != nil {
		p.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.quit = func() {
		_ = cmd.Process.Signal(syscall.SIGQUIT) // immediate shutdown, like a crash
		_ = cmd.Wait()
	}
	if err := p.recipe.WaitReady(p.t.Context()); err != nil {
		p.t.Fatal(err)
	}
}

func (p *postgres) stop() {
	if p.quit != nil {
		p.quit()
		p.quit = nil
	}
}

// The controller's database role may read the catalogue's tables and call the catalogue.request_* SQL
// functions, but may not write to the tables.
func TestControllerRolePermissions(t *testing.T) {
	t.Parallel()
	r := startCatalogue(t)
	r.execSQL(`DO $$ BEGIN
IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'mesh_controller') THEN CREATE ROLE mesh_controller LOGIN; END IF;
IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'mesh_stranger') THEN CREATE ROLE mesh_stranger LOGIN; END IF; END $$`)
	if err := catalogue.Migrate(t.Context(), r.pool); err != nil {
		t.Fatal(err)
	}
	execAs := func(role, sql string) error {
		tx, err := r.pool.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tx.Rollback(context.WithoutCancel(t.Context())) }()
		if _, err := tx.Exec(t.Context(), `SET LOCAL ROLE `+pgx.Identifier{role}.Sanitize()); err != nil {
			t.Fatal(err)
		}
		_, err = tx.Exec(t.Context(), sql)
		return err
	}
	for _, sql := range []string{
		`SELECT * FROM catalogue.repositories`, `SELECT * FROM catalogue.sources`, `SELECT * FROM catalogue.changes`, `SELECT * FROM catalogue.mesh_files`,
		`SELECT catalogue.request_add_repository('https://example.org/x', '', '')`,
		`SELECT catalogue.request_remove_repository('x')`, `SELECT catalogue.request_refresh_repository('x')`,
		`SELECT catalogue.request_decide_repository('x', true)`,
	} {
		if err := execAs("mesh_controller", sql); err != nil {
			t.Errorf("%s: %v", sql, err)
		}
		if err := execAs("mesh_stranger", sql); err == nil {
			t.Errorf("an unprivileged role was allowed to run %s", sql)
		}
	}
	for _, sql := range []string{
		`INSERT INTO catalogue.repositories (url) VALUES ('x')`, `UPDATE catalogue.sources SET state = 'ok'`,
		`DELETE FROM catalogue.changes`, `TRUNCATE catalogue.sources`, `DROP TABLE catalogue.sources`,
		`CREATE TABLE catalogue.x ()`,
	} {
		if err := execAs("mesh_controller", sql); err == nil {
			t.Errorf("the controller was allowed to run %s", sql)
		}
	}
}
