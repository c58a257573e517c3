package catalogue_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var migrated = testenv.Migrated(catalogue.Migrate)

// catalogueFixture is a running catalogue with its own database.
type catalogueFixture struct {
	t        *testing.T
	pool     *store.Pool
	registry *prometheus.Registry
	key      catalogue.Key
	service  *catalogue.Service
	stop     func() // stops the catalogue early, instead of at test cleanup
}

// startCatalogue runs a catalogue that by default polls hourly, so that only a refresh request or a directory
// watch triggers a poll during the test.
func startCatalogue(t *testing.T, options ...func(*catalogue.Config)) *catalogueFixture {
	t.Helper()
	return startCatalogueOnDatabase(t, migrated.Database(t), options...)
}

func startCatalogueOnDatabase(t *testing.T, url string, options ...func(*catalogue.Config)) *catalogueFixture {
	t.Helper()
	pool, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	key, err := catalogue.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	config := catalogue.Config{
		Key: key, Poll: time.Hour, Registry: registry,
		Source: source.Config{Dir: t.TempDir()},
		Log:    slog.New(slog.NewTextHandler(testWriter{t}, nil)),
	}
	for _, c := range options {
		c(&config)
	}
	service, err := catalogue.New(pool, config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- service.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
		pool.Close()
	})
	t.Cleanup(stop)
	return &catalogueFixture{t: t, pool: pool, registry: registry, key: config.Key, service: service, stop: stop}
}

// testWriter writes to the test's log.
type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

func withPollInterval(d time.Duration) func(*catalogue.Config) {
	return func(c *catalogue.Config) { c.Poll = d }
}

func (r *catalogueFixture) execSQL(sql string, args ...any) {
	r.t.Helper()
	if _, err := r.pool.Exec(r.t.Context(), sql, args...); err != nil {
		r.t.Fatalf("%s: %v", sql, err)
	}
}

func (r *catalogueFixture) addRepository(url, ref string) {
	r.t.Helper()
	r.execSQL(`SELECT catalogue.request_add_repository($1, $2, '')`, url, ref)
}

func (r *catalogueFixture) requestRefresh(url string) {
	r.t.Helper()
	r.execSQL(`SELECT catalogue.request_refresh_repository($1)`, url)
}

// eventually polls until condition returns true. On timeout it reports the last observed state.
func (r *catalogueFixture) eventually(description string, condition func() (bool, string)) {
	r.t.Helper()
	var last string
	testenv.Eventually(r.t, testenv.Timeout, description, func() (ok bool) {
		ok, last = condition()
		return ok
	}, func() string { return "last state: " + last })
}

// waitForCommit waits until the repository's recorded commit is hash.
func (r *catalogueFixture) waitForCommit(url, hash string) {
	r.t.Helper()
	r.eventually("recorded commit of "+url, func() (bool, string) {
		x := r.loadRepository(url)
		return x.Commit == hash && x.State == "ok", fmt.Sprintf("%+v, want commit %s", x, hash)
	})
}

// waitForRepositoryState waits until the repository at url has the given state, and returns its row.
func (r *catalogueFixture) waitForRepositoryState(url, state string) repositoryRow {
	r.t.Helper()
	var x repositoryRow
	r.eventually("state of "+url, func() (bool, string) {
		x = r.loadRepository(url)
		return x.State == state, fmt.Sprintf("%+v, want %s", x, state)
	})
	return x
}

type repositoryRow struct {
	State, Message, Commit, HeadRef, Ref string
	Modules                              int
	LastSuccess                          time.Time
}

func (r *catalogueFixture) loadRepository(url string) repositoryRow {
	r.t.Helper()
	var x repositoryRow
	err := r.pool.QueryRow(r.t.Context(), `SELECT state, message, coalesce(commit, ''), coalesce(head_ref, ''), ref, modules,
coalesce(last_success, 'epoch') FROM catalogue.repositories WHERE url = $1`, url).
		Scan(&x.State, &x.Message, &x.Commit, &x.HeadRef, &x.Ref, &x.Modules, &x.LastSuccess)
	if err != nil {
		return repositoryRow{State: "unknown: " + err.Error()}
	}
	return x
}

type sourceRow struct {
	Module, Path, Commit, Tree, State, Error, URL string
	Holder, Document                              bool
}

func (r *catalogueFixture) listSources() []sourceRow {
	r.t.Helper()
	rows, err := r.pool.Query(r.t.Context(), `SELECT s.module, s.path, s.commit, s.tree, s.state, s.error, r.url, s.holder, s.document IS NOT NULL
FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id ORDER BY s.module, r.id, s.path`)
	if err != nil {
		r.t.Fatal(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[sourceRow])
	if err != nil {
		r.t.Fatal(err)
	}
	return list
}

// loadModuleSource returns the catalogue.sources row that owns the module name.
func (r *catalogueFixture) loadModuleSource(module string) sourceRow {
	r.t.Helper()
	for _, s := range r.listSources() {
		if s.Module == module && s.Holder {
			return s
		}
	}
	r.t.Fatalf("no source owns the name %q; sources = %+v", module, r.listSources())
	return sourceRow{}
}

// counterValue returns the sum of a counter over its labels.
func (r *catalogueFixture) counterValue(name string) int {
	r.t.Helper()
	families, err := r.registry.Gather()
	if err != nil {
		r.t.Fatal(err)
	}
	sum := 0.0
	for _, family := range families {
		if family.GetName() == name {
			for _, metric := range family.GetMetric() {
				sum += metric.GetCounter().GetValue()
			}
		}
	}
	return int(sum)
}

// gaugeValue returns the value of a gauge for one label value.
func (r *catalogueFixture) gaugeValue(name, label string) float64 {
	r.t.Helper()
	families, err := r.registry.Gather()
	if err != nil {
		r.t.Fatal(err)
	}
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			if family.GetName() == name && len(metric.GetLabel()) == 1 && metric.GetLabel()[0].GetValue() == label {
				return metric.GetGauge().GetValue()
			}
		}
	}
	return 0
}

// moduleJSON returns a minimal module.json.
func moduleJSON(name string) string { return fmt.Sprintf("{\n  \"name\": %q\n}\n", name) }

// writeModules writes n modules, named m0, m1 and so on, to a repository.
func writeModules(repo *testenv.Repo, n int) {
	for i := range n {
		repo.Write(fmt.Sprintf("modules/m%d/module.json", i), moduleJSON(fmt.Sprintf("m%d", i)))
		repo.Write(fmt.Sprintf("modules/m%d/file", i), "one")
	}
}

func TestAddRepositoryRecordsSources(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("module.json", moduleJSON("root"))
	repo.Write("modules/db/module.json", moduleJSON("db"))
	repo.Write("modules/db/config/x", "1")
	hash := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	for name, path := range map[string]string{"root": "", "db": "modules/db"} {
		got := r.loadModuleSource(name)
		want := repo.Run("rev-parse", "HEAD:"+path)
		if got.Path != path || got.Commit != hash || got.Tree != want || got.State != "ok" || !got.Document {
			t.Errorf("source of %s is %+v, want path %q, commit %s, tree %s", name, got, path, hash, want)
		}
	}
	if x := r.loadRepository(repo.URL()); x.HeadRef != "refs/heads/main" || x.Modules != 2 || x.Ref != "" {
		t.Errorf("repository = %+v, want 2 modules on refs/heads/main and no explicit ref", x)
	}
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "mesh-catalogue", "fetch-*")); len(left) > 0 {
		t.Errorf("leftover fetch directories = %v, want none", left)
	}
}
