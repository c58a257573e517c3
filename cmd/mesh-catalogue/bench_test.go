package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// The numbers of repositories and modules in the benchmark. Each repository has one module, except for one
// large repository that holds all the remaining modules.
const (
	benchRepositories = 1000
	benchModules      = 10_000
	benchPoll         = 20 * time.Second
)

// BenchmarkThousandRepositories runs mesh-catalogue on 1,000 repositories with 10,000 modules in total, 9,001
// of them in one large repository. It measures the initial scan, an idle poll, and commits that change one
// module of the large repository.
func BenchmarkThousandRepositories(b *testing.B) {
	large, urls := createRepositories(b)
	database := testenv.Database(b)
	program := exec.Command(testenv.Program(b, "."), "--database-credential", writeDatabaseCredentialFile(b, database),
		"--poll", benchPoll.String(), "--dir", b.TempDir(), "--listen-metrics", "127.0.0.1:0")
	c := &catalogueBench{B: b, program: startCommand(b, program, 1), metrics: map[string]float64{}}
	eventually(b, "leading", func() bool {
		_, text := get(b, c.program.addresses["metrics"]+"/readyz")
		return strings.Contains(text, "leading")
	})
	var err error
	if c.conn, err = pgx.Connect(b.Context(), database); err != nil {
		b.Fatal(err)
	}
	defer c.conn.Close(b.Context())

	started := time.Now()
	c.exec(`SELECT catalogue.request_add_repository(url, '', '') FROM unnest($1::text[]) url`, urls)
	c.waitForSQL("all read", 10*time.Minute, `SELECT count(*) = $1 FROM catalogue.sources WHERE state = 'ok'`, benchModules)
	c.metrics["s-first-read"] = time.Since(started).Seconds()
	c.metrics["cpu-s-first-read"] = c.cpuTime().Seconds()
	c.metrics["MiB-first-read"] = c.memoryMiB()

	c.measureIdlePoll()
	c.measureCommits(large, urls[0])
	c.metrics["MiB"] = c.memoryMiB()
	for unit, n := range c.metrics {
		b.ReportMetric(n, unit)
	}
	b.ReportMetric(0, "ns/op")
}

// catalogueBench measures a catalogue process and its database.
type catalogueBench struct {
	*testing.B
	program *program
	conn    *pgx.Conn
	metrics map[string]float64 // keyed by unit; reported at the end, because b.Loop discards metrics reported before it starts
}

// measureIdlePoll measures one polling interval in which no repository has a new commit.
func (c *catalogueBench) measureIdlePoll() {
	polls, spent, wrote := c.scrapeCounterTotal("mesh_git_ls_remote_total"), c.cpuTime(), c.writeTransactionCount()
	time.Sleep(benchPoll) // the interval being measured
	c.metrics["ls-remotes/tick"] = c.scrapeCounterTotal("mesh_git_ls_remote_total") - polls
	c.metrics["cpu-ms/tick"] = (c.cpuTime() - spent).Seconds() * 1000
	c.metrics["writes/tick"] = c.writeTransactionCount() - wrote
}

// measureCommits measures how long the catalogue takes to record a commit that changes one module. It
// compares that with the time of a shallow git clone.
func (c *catalogueBench) measureCommits(large *testenv.Repo, url string) {
	fetched, parsed := c.scrapeCounterTotal("mesh_git_fetch_total"), c.scrapeCounterTotal("mesh_catalogue_parsed_total")
	spent, took, git := c.cpuTime(), time.Duration(0), time.Duration(0)
	for c.Loop() {
		large.Import(func(stream *bufio.Writer) {
			writeCommitHeader(stream, "main", "refs/heads/main^0")
			writeFile(stream, "modules/m17/main.go", time.Now().String())
		})
		hash := large.Run("rev-parse", "main")
		started := time.Now()
		c.exec(`SELECT catalogue.request_refresh_repository($1)`, url)
		c.waitForSQL("recorded", time.Minute, `SELECT commit = $2 FROM catalogue.repositories WHERE url = $1`, url, hash)
		took += time.Since(started)
		git += testenv.Measure(c, exec.Command("git", "clone", "--quiet", "--bare", "--depth=1", url, filepath.Join(c.TempDir(), "clone"))).Time
	}
	commits := float64(c.N)
	c.metrics["ms/commit"] = took.Seconds() * 1000 / commits
	c.metrics["of-git/commit"] = took.Seconds() / git.Seconds()
	c.metrics["cpu-ms/commit"] = (c.cpuTime() - spent).Seconds() * 1000 / commits
	c.metrics["fetches/commit"] = (c.scrapeCounterTotal("mesh_git_fetch_total") - fetched) / commits
	c.metrics["parses/commit"] = (c.scrapeCounterTotal("mesh_catalogue_parsed_total") - parsed) / commits
}

func (c *catalogueBench) cpuTime() time.Duration {
	return testenv.ProcessCost(c, c.program.cmd.Process.Pid).Processor
}

func (c *catalogueBench) memoryMiB() float64 {
	return testenv.ProcessCost(c, c.program.cmd.Process.Pid).MiB()
}

// scrapeCounterTotal returns a Prometheus counter, summed over its labels.
func (c *catalogueBench) scrapeCounterTotal(name string) float64 {
	_, text := get(c, c.program.addresses["metrics"]+"/metrics")
	sum := 0.0
	for line := range strings.Lines(text) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key == name || strings.HasPrefix(key, name+"{") {
			n, _ := strconv.ParseFloat(value, 64)
			sum += n
		}
	}
	return sum
}

// writeTransactionCount returns PostgreSQL's transaction ID counter, which increases by one for each
// transaction that writes. The benchmark has its own server, so other tests do not affect the count.
func (c *catalogueBench) writeTransactionCount() (n float64) {
	if err := c.conn.QueryRow(c.Context(), `SELECT pg_snapshot_xmax(pg_current_snapshot())::text::float`).Scan(&n); err != nil {
		c.Fatal(err)
	}
	return n
}

func (c *catalogueBench) exec(sql string, args ...any) {
	if _, err := c.conn.Exec(c.Context(), sql, args...); err != nil {
		c.Fatalf("%s: %v", sql, err)
	}
}

func (c *catalogueBench) waitForSQL(description string, timeout time.Duration, sql string, args ...any) {
	for deadline := time.Now().Add(timeout); ; time.Sleep(5 * time.Millisecond) { // poll often, because callers time the wait
		var done bool
		if err := c.conn.QueryRow(c.Context(), sql, args...).Scan(&done); err != nil {
			c.Fatalf("%s: %v", sql, err)
		}
		if done {
			return
		}
		if time.Now().After(deadline) {
			c.Fatalf("timed out waiting for %q after %s", description, timeout)
		}
	}
}

// createRepositories creates one large git repository and many small ones. urls lists them all, starting with
// the large one. The small repositories share an object store, like forks on a git server.
func createRepositories(b *testing.B) (large *testenv.Repo, urls []string) {
	large, store := testenv.Git(b), testenv.Git(b)
	large.Import(func(stream *bufio.Writer) {
		writeCommitHeader(stream, "main", "")
		for i := range benchModules - benchRepositories + 1 {
			writeModule(stream, fmt.Sprintf("modules/m%d/", i), fmt.Sprintf("m%d", i))
		}
	})
	store.Import(func(stream *bufio.Writer) {
		for i := range benchRepositories - 1 {
			writeCommitHeader(stream, fmt.Sprintf("s%d", i), "")
			writeModule(stream, "", fmt.Sprintf("s%d", i))
		}
	})
	urls = []string{large.URL()}
	for line := range strings.Lines(store.Run("for-each-ref", "--format=%(refname:lstrip=2) %(objectname)")) {
		name, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		for file, content := range map[string]string{
			"HEAD": "ref: refs/heads/main", "refs/heads/main": commit, "objects/info/alternates": store.Bare + "/objects",
		} {
			file = filepath.Join(filepath.Dir(large.Bare), name+".git", file)
			if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
				b.Fatal(err)
			}
			if err := os.WriteFile(file, []byte(content+"\n"), 0o644); err != nil {
				b.Fatal(err)
			}
		}
		urls = append(urls, strings.TrimSuffix(large.URL(), "repo.git")+name+".git")
	}
	return large, urls
}

// writeCommitHeader starts a commit in a git fast-import stream. If parent is "", it writes no "from" line.
func writeCommitHeader(stream *bufio.Writer, branch, parent string) {
	fmt.Fprintf(stream, "commit refs/heads/%s\ncommitter Author <author@example.org> 1700000000 +0000\ndata 1\nx\n", branch)
	if parent != "" {
		fmt.Fprintf(stream, "from %s\n", parent)
	}
}

// writeModule writes a typical module: a program that requires a database.
func writeModule(stream *bufio.Writer, folder, name string) {
	writeFile(stream, folder+"module.json", fmt.Sprintf(`{
  "name": "%[1]s",
  "requires": ["postgresql"],
  "secrets": { "postgresql": "/etc/mesh/%[1]s/secrets/postgresql.json" },
  "artifacts": { "server": { "kind": "bundle", "path": "." } },
  "resources": [
    { "id": "server", "type": "container", "artifact": "server",
      "ports": [{ "container": 8080 }],
      "mounts": [{ "source": "/etc/mesh/%[1]s/secrets", "target": "/etc/mesh/%[1]s/secrets", "read-only": true }] }
  ]
}
`, name))
	writeFile(stream, folder+"main.go", "package main // "+name)
}

func writeFile(stream *bufio.Writer, name, content string) {
	fmt.Fprintf(stream, "M 100644 inline %s\ndata %d\n%s\n", name, len(content), content)
}
