package host_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// sqliteLayout is a way of keeping the database /site/main.db.
type sqliteLayout struct {
	name      string
	keep      string
	mounts    []schema.Mount
	imageFile string // in /site
}

var sqliteLayouts = []sqliteLayout{
	{name: "declared volume", mounts: []schema.Mount{{Volume: "site", Target: "/site"}}},
	{name: "directory that the image lacks", keep: "/site"},
	{name: "empty directory", keep: "/site", imageFile: ".gitkeep"},
	{name: "directory with code", keep: "/site", imageFile: "code"},
	{name: "directory with a seed", keep: "/site", imageFile: "main.db"},
	{name: "file", keep: "/site/main.db", imageFile: "code"},
	{name: "file with a seed", keep: "/site/main.db", imageFile: "main.db"},
}

// migrationScript adds a table for the version $0 to the main database, and to every other one that it finds.
const migrationScript = `mkdir -p /site
for file in /site/main.db $(find /site/ -name 'customer*.db'); do
  sqlite3 -bail $file "CREATE TABLE IF NOT EXISTS notes (id); CREATE TABLE IF NOT EXISTS version$0 (id)" || exit
done`

// sqliteApplication is a module whose container and release job run this machine's sqlite3.
type sqliteApplication struct {
	*node
	sqliteLayout
	random  *rand.Rand
	version int
	runs    int
	rows    map[string]int // that the application has written, by database
}

// machinePrograms mounts this machine's programs and libraries.
func machinePrograms() (mounts []schema.Mount) {
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if _, err := os.Stat(dir); err == nil {
			mounts = append(mounts, schema.Mount{Source: dir, Target: dir, ReadOnly: true})
		}
	}
	return mounts
}

func newSQLiteApplication(n *node, layout sqliteLayout, random *rand.Rand) *sqliteApplication {
	content := map[string]string{}
	if layout.imageFile != "" {
		seed := filepath.Join(n.t.TempDir(), "seed")
		check(n.t, exec.Command("sqlite3", seed, "CREATE TABLE notes (id)").Run())
		data, err := os.ReadFile(seed)
		check(n.t, err)
		content["site/"+layout.imageFile] = string(data)
	}
	n.useImageWith("1", content)
	return &sqliteApplication{node: n, sqliteLayout: layout, random: random, rows: map[string]int{"/site/main.db": 0}}
}

func (a *sqliteApplication) container() schema.Resource {
	r := a.writer(fmt.Sprint(a.version), strings.Fields(a.keep)...)
	r.Mounts = slices.Concat(a.mounts, machinePrograms())
	return r
}

func (a *sqliteApplication) migrate() command.JobStatus {
	a.runs++
	run := a.newJobRun(fmt.Sprint("run", a.runs), "-c", migrationScript, fmt.Sprint(a.version+1))
	run.Job.When = schema.WhenRelease
	run.Job.Entrypoint = []string{"/bin/sh"}
	run.Job.Mounts = a.container().Mounts
	if a.keep != "" {
		run.Job.Labels = map[string]string{schema.LabelPaths: schema.PathRules{Container: "web", Keep: []string{a.keep}}.String()}
	}
	return a.deliverJob(command.StartJob, run)
}

// run runs a program in the application's container.
func (a *sqliteApplication) run(program ...string) string {
	a.t.Helper()
	var out strings.Builder
	code, err := a.engine.Run(a.t.Context(), a.inspectContainer("m/web").ID, program, nil, &out, &out)
	check(a.t, err)
	if code != 0 {
		a.t.Fatalf("%q: exit code %d: %s", program, code, &out)
	}
	return strings.TrimSpace(out.String())
}

func (a *sqliteApplication) stopAndStart() {
	a.mustApply()
	a.mustApply(a.container())
}

// work does some of the things that can happen between two releases.
func (a *sqliteApplication) work() {
	sometimes := func(description string) bool {
		happens := a.random.IntN(2) == 0
		a.t.Logf("%s: %t", description, happens)
		return happens
	}
	file := "/site/main.db"
	if a.keep != file && sometimes("a new customer gets a database") {
		file = fmt.Sprintf("/site/customer%d.db", a.version)
		a.run("sqlite3", file, "CREATE TABLE notes (id)")
	} else if sometimes("a rename replaces the database") {
		a.run("sh", "-c", `sqlite3 $0 "VACUUM INTO '$0.new'" && mv $0.new $0`, file)
	}
	statements := []string{"INSERT INTO notes VALUES (1)"}
	if sometimes("the write stays in the write-ahead log") {
		statements = slices.Insert(statements, 0, "PRAGMA journal_mode = WAL", ".dbconfig no_ckpt_on_close on")
	}
	a.run(append([]string{"sqlite3", "-bail", file}, statements...)...)
	a.rows[file]++
	if sometimes("a restore point copies the files") {
		check(a.t, a.host.CopyCarriedFiles(a.t.Context(), a.inspectContainer("m/web")))
	}
}

// release requires a migration to succeed, at the latest after following the advice of its failure.
func (a *sqliteApplication) release() {
	status := a.migrate()
	if status.State == api.JobFailed && a.version > 0 && len(a.mounts) == 0 {
		a.t.Log("the job has failed:", status.Message)
		assertContains(a.t, "advice", status.Message, "mesh stop m, mesh start m")
		a.stopAndStart()
		status = a.migrate()
	}
	if status.State != api.JobSucceeded {
		a.t.Fatalf("migration %d = %s (%s), want success; log: %s", a.version+1, status.State, status.Message, status.Log)
	}
	a.version++
	a.mustApply(a.container())
	for file, rows := range a.rows {
		query := fmt.Sprintf("SELECT count(*), (SELECT count(*) FROM version%d), (SELECT * FROM pragma_integrity_check) FROM notes", a.version)
		assertEqual(a.t, "content of "+path.Base(file), a.run("sqlite3", file, query), fmt.Sprint(rows, "|0|ok"))
	}
}

func TestLongSuccessfulMigrationReachesTheApplicationOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		seeds := testenv.Rand(t)
		for _, layout := range sqliteLayouts {
			random := rand.New(rand.NewPCG(seeds.Uint64(), 0))
			t.Run(layout.name, func(t *testing.T) {
				t.Parallel()
				a := newSQLiteApplication(newNodeOn(t, address), layout, random)
				a.release()
				for range 2 {
					a.work()
					a.release()
				}
			})
		}
	})
}

func TestLongMigrationFindsADatabaseThatNoRestorePointHasCopiedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		a := newSQLiteApplication(n, sqliteLayout{keep: "/site", imageFile: "code"}, nil)
		a.release()
		a.run("sqlite3", "/site/customer.db", "CREATE TABLE notes (id)")
		assertContains(t, "failure", a.migrate().Message, "changes to /site/customer.db were not kept")
	})
}

func TestLongMigrationInAVolumeOfTheImageFailsOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"Volumes": jsonObject{"/site": jsonObject{}}})
		a := &sqliteApplication{node: n, rows: map[string]int{"/site/main.db": 0}}
		status := a.migrate()
		assertEqual(t, "state", status.State, api.JobFailed)
		assertContains(t, "failure", status.Message, "changes to /site/main.db were not kept, because a job gets its own, temporary volume")

		t.Log("mount a volume there, as the failure advises")
		a.mounts = []schema.Mount{{Volume: "site", Target: "/site"}}
		a.release()
	})
}
