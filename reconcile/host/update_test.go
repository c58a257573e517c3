package host_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

func fileResource(id, path, content string) schema.Resource {
	return schema.Resource{ID: id, Type: schema.TypeFile, Path: path, Content: &content}
}

func (n *node) archiveResource(id, path string, files map[string]string) schema.Resource {
	source, digest := n.pushArchive(files)
	return schema.Resource{ID: id, Type: schema.TypeArchive, Path: path, Source: source, Digest: digest}
}

func failingService(id string) schema.Resource {
	return expectExit(schema.Resource{ID: id, Type: schema.TypeService, Exec: "/bin/false"})
}

func TestLongArchiveThatFailsTheHealthPathIsRolledBack(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.useImage(jsonObject{"ExposedPorts": jsonObject{"8080/tcp": jsonObject{}}})
	good := n.archiveResource("m/files", "/srv/www", map[string]string{"index.html": "v1"})
	web := n.appContainer("m/web", "serve", ":8080", "/www/index.html")
	web.Networks, web.After, web.Mounts = nil, []string{good.ID}, []schema.Mount{{Source: "/srv/www", Target: "/www"}}
	web.Health = &schema.Health{Path: "/"}
	n.mustApply(good, web)
	first := reportedInventory[map[string]string](n, schema.InventoryReleases)
	assertEqual(t, "release", first, map[string]string{"m": manifestDigest(1)})
	web.Health.Window = 1
	n.applyExpecting(host.OutcomeRolledBack, "m/web: not healthy", n.archiveResource(good.ID, good.Path, map[string]string{"other.html": "v2"}), web)
	assertEqual(t, "page", httpGet(t, "http://"+n.inspectContainer("m/web").Address+":8080/"), "v1")
	assertEqual(t, "reported archive", n.resourceStatus(good.ID).Digest, good.Digest)
	assertEqual(t, "release after the rollback", reportedInventory[map[string]string](n, schema.InventoryReleases), first)
}

func TestLongRollbackUndoesAdditionsRemovalsAndRenames(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]string{
		"stored release":   nil,
		"inferred release": {"state.json", "declaration.json"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			secret := func(value string) schema.Resource {
				return schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/srv/m/secret", Sealed: n.sealSecret("m", "s", value)}
			}
			tree := func(v string) schema.Resource {
				return n.archiveResource("m/tree", "/srv/tree", map[string]string{"v": v})
			}
			n.mustApply(fileResource("m/old", "/srv/m/same", "1"), fileResource("m/dropped", "/srv/m/dropped", "1"),
				secret("1"), tree("1"), n.appContainer("m/gone", "run"))
			before := n.inspectContainer("m/gone").ID
			for _, name := range lost {
				check(t, os.Remove(filepath.Join(n.layout.State, name)))
			}
			n.restartHost()
			next := []schema.Resource{fileResource("m/new", "/srv/m/same", "2"), fileResource("m/added", "/srv/m/added", "2"), secret("2"), tree("2")}
			n.applyExpecting(host.OutcomeRolledBack, "m/bad", append(next, failingService("m/bad"))...)
			assertEqual(t, "files", listDirectory(t, n.localPath("/srv/m")), "dropped same secret")
			assertEqual(t, "file and archive", n.readFile("/srv/m/same")+n.readFile("/srv/tree/v"), "11")
			assertEqual(t, "secret", n.readFile("/srv/m/secret"), "2")
			if c := n.inspectContainer("m/gone"); c.ID != before || !c.Running() {
				t.Errorf("container = %+v, want %s running", c, before)
			}
			assertContains(t, "message", n.resourceStatus("m/bad").Message, "rolled back: ")
			n.mustApply(next...)
			assertEqual(t, "files after a good update", listDirectory(t, n.localPath("/srv/m")), "added same secret")
		})
	}
}

func TestFailedDownloadChangesNothingInTheModule(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	tree := n.archiveResource("m/tree", "/srv/tree", map[string]string{"v": "1"})
	n.mustApply(fileResource("m/f", "/srv/f", "1"), tree)
	tree.Source, tree.Digest = blobServer(t, []byte("damaged"))+"/blob", schema.Digest(nil)
	n.applyExpecting(host.OutcomeFailed, "m/tree", fileResource("m/f", "/srv/f", "2"), tree)
	assertEqual(t, "file", n.readFile("/srv/f"), "1")
}

func TestSyncedArchiveRollsBackAndKeepsWrittenFiles(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	tree := func(v string) schema.Resource {
		r := n.archiveResource("m/tree", "/srv/tree", map[string]string{"v": v})
		r.SyncTo = "/srv/live"
		return r
	}
	n.mustApply(tree("1"))
	check(t, os.WriteFile(n.localPath("/srv/live/upload"), []byte(" kept"), 0o644))
	n.mustApply(tree("2"))
	n.applyExpecting(host.OutcomeRolledBack, "m/bad", tree("3"), failingService("m/bad"))
	assertEqual(t, "contents", n.readFile("/srv/live/v")+n.readFile("/srv/live/upload"), "2 kept")
}

// migrationContainer declares a run-once container that logs its name, waits for a file and exits with a code.
func (n *node) migrationContainer(name, waitFor, code string) schema.Resource {
	r := n.appContainer("m/migrate", "append", "/d/log", name, waitFor, code)
	r.RunOnce, r.Mounts = true, []schema.Mount{{Source: "/var/lib/mesh/m", Target: "/d", Create: true}}
	return r
}

func TestRunOnceGatesDependantsAndIsNotRepeatedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		version := func(v, code string) []schema.Resource {
			migrate, server := n.migrationContainer("migrate"+v, "/app", code), n.appContainer("m/app", "append", "/d/log", "app"+v)
			server.After, server.Mounts = []string{migrate.ID}, migrate.Mounts
			return []schema.Resource{migrate, server}
		}
		logged := func(when, want string) {
			t.Helper()
			eventually(t, "the log "+when+" is written", func() bool { return len(n.readFile("/var/lib/mesh/m/log")) >= len(want) })
			assertEqual(t, "log "+when, n.readFile("/var/lib/mesh/m/log"), want)
			check(t, os.Truncate(n.localPath("/var/lib/mesh/m/log"), 0))
		}
		n.mustApply(version("1", "0")...)
		logged("of the installation", "migrate1\napp1\n")
		for range 2 {
			n.applyExpecting(host.OutcomeRolledBack, "m/migrate: exited with code 1", version("2", "1")...)
			n.converge()
			logged("of a failed migration", "migrate2\n")
		}
		n.applyExpecting(host.OutcomeRolledBack, "m/bad", append([]schema.Resource{version("3", "0")[0], version("1", "0")[1]}, failingService("m/bad"))...)
		logged("of a rollback after the migration", "migrate3\n")
		check(t, n.engine.Remove(t.Context(), n.inspectContainer("m/migrate").ID))
		n.restartHost()
		n.mustApply(version("3", "0")...)
		logged("of the retry", "app3\n")
		assertEqual(t, "phase", n.resourceStatus("m/migrate").Phase, host.PhaseStopped)
	})
}

func TestRunOnceContinuesAcrossAHostKill(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	dependant := fileResource("m/f", "/srv/f", "done")
	dependant.After = []string{"m/migrate"}
	n.crashHostDuringApply(host.PointStarted, n.nextDeclaration(n.migrationContainer("run", "/d/go", "0"), dependant))
	outcome := make(chan string)
	go func() {
		got, _, _ := n.host.Converge(t.Context())
		outcome <- got
	}()
	assertEqual(t, "phase of the dependant", n.resourceStatus("m/f").Phase, host.PhaseStarting)
	check(t, os.WriteFile(n.localPath("/var/lib/mesh/m/go"), nil, 0o644))
	assertEqual(t, "outcome", <-outcome, host.OutcomeApplied)
	assertEqual(t, "log", n.readFile("/var/lib/mesh/m/log"), "run\n")
}

func TestOtherModulesAreRepairedWhileARunOnceContainerHangs(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.waits.Poll, n.waits.YieldAfter = 500*time.Millisecond, 500*time.Millisecond
	other := fileResource("other/f", "/srv/f", "1")
	check(t, n.host.Accept("first", encodeJSON(t, n.nextDeclaration(n.migrationContainer("run", "/d/go", "0"), other))))
	outcome := make(chan string, 1)
	go func() {
		got, _, _ := n.host.Converge(t.Context())
		outcome <- got
	}()
	removeFile := func() bool { return os.Remove(n.localPath(other.Path)) == nil }
	eventually(t, "the other module's file is created", removeFile)
	eventually(t, "the removed file is recreated", removeFile)
	assertEqual(t, "outcome during the run", n.host.Report(t.Context()).Outcome, "")
	eventually(t, "the container's directory accepts the file", func() bool { return os.WriteFile(n.localPath("/var/lib/mesh/m/go"), nil, 0o644) == nil })
	assertEqual(t, "outcome", <-outcome, host.OutcomeApplied)
	assertEqual(t, "log", n.readFile("/var/lib/mesh/m/log"), "run\n")
}

func TestLongNewerDeclarationInterruptsAHealthWait(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.appContainer("m/c", "run"))
	first := n.inspectContainer("m/c").ID
	next := make(chan []byte, 1)
	push := sync.OnceFunc(func() { assertEqual(t, "Accept", n.host.Accept("third", <-next), nil) })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		push()
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer server.Close()
	stuck := n.appContainer("m/c", "run", "2")
	stuck.Health = &schema.Health{HTTP: server.URL, Window: 3600}
	check(t, n.host.Accept("second", encodeJSON(t, n.nextDeclaration(stuck))))
	next <- encodeJSON(t, n.nextDeclaration(expectExit(n.appContainer("m/c", "exit", "3"))))
	outcome, cause := n.converge()
	assertEqual(t, "outcome", outcome, host.OutcomeRolledBack)
	assertContains(t, "cause", cause, "started [exit 3]")
	assertEqual(t, "restored container", n.inspectContainer("m/c").ID, first)
	assertEqual(t, "applied generation", n.host.Report(t.Context()).Applied, 1)
}

func TestReportNeverCarriesAnOlderGenerationsOutcome(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	first, second := encodeJSON(t, n.nextDeclaration()), encodeJSON(t, n.nextDeclaration(fileResource("m/f", "/srv/f", "1")))
	n.config.Fault = func(p host.Point) {
		if p == host.PointSettled {
			check(t, n.host.Accept("second", second))
		}
	}
	n.restartHost()
	check(t, n.host.Accept("first", first))
	n.converge()
	assertEqual(t, "outcome of a generation that arrived during the pass", n.host.Report(t.Context()).Outcome, "")
	n.converge()
	n.config.Fault = nil
	n.crashHostDuringApply(host.PointAccepted, n.nextDeclaration())
	assertEqual(t, "outcome of a generation that arrived before a kill", n.host.Report(t.Context()).Outcome, "")

	check(t, os.Remove(n.localPath("/srv/f")))
	check(t, os.MkdirAll(n.localPath("/srv/f/obstacle"), 0o755))
	outcome, _ := n.converge()
	assertEqual(t, "outcome of a failed removal", outcome, host.OutcomeFailed)
}

func TestLongCrashesAreRetriedUntilANewLoginExists(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.waits.FirstRunOnceRetry, n.waits.MaxRunOnceRetry = 500*time.Millisecond, time.Second
	server := n.appContainer("m/app", "require", "/d/login", "ready")
	server.Mounts = []schema.Mount{{Source: "/var/lib/mesh/m", Target: "/d", Create: true}}
	server.Secrets = map[string]schema.Sealed{"provision.db": *n.sealSecret("m", "credential.db", `{"user":"u"}`)}
	server.Env = map[string]string{"USER": "${provision.db.user}"}
	migrate := server
	migrate.ID, migrate.RunOnce, migrate.Command = "m/migrate", true, []string{"test", "/d/login"}
	var provider sync.WaitGroup
	defer provider.Wait()
	provider.Go(func() {
		testenv.Poll(testenv.Timeout, func() bool {
			c, _ := n.engine.Inspect(t.Context(), engine.Name(n.name, server.ID))
			return c.Restarts > services.LoopRestarts
		})
		assertEqual(t, "creating the login", os.WriteFile(n.localPath("/var/lib/mesh/m/login"), []byte("ready"), 0o644), nil)
	})
	n.mustApply(migrate, server)
}

func TestUnassignmentIsNotAppliedWhileTheEngineIsDown(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.appContainer("m/c", "run"))
	address := n.config.Engine
	n.config.Engine = "unix://" + filepath.Join(n.root, "down")
	n.restartHost()
	outcome, _ := n.apply()
	assertEqual(t, "outcome without the engine", outcome, host.OutcomeFailed)
	n.config.Engine = address
	n.restartHost()
	outcome, _ = n.converge()
	assertEqual(t, "outcome with the engine", outcome, host.OutcomeApplied)
}
