package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// handoverMesh has a real catalogue, a database provider, and a node that reports the volumes of its containers.
type handoverMesh struct {
	*pipelineFixture
	repos   sync.Map // *testenv.Repo by URL
	running sync.Map // the commit of each module's container
}

func newHandoverMesh(t *testing.T) *handoverMesh {
	m := &handoverMesh{pipelineFixture: &pipelineFixture{mesh: newMesh(t), output: &testenv.Buffer{}}}
	m.Hold(builtResult("db", "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "sql", Scope: "mesh", Port: 5432, Grants: "/db/grants"}}
		m.Resources = append(m.Resources, schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: "/db/grants/receipts"})
	}))
	node, volumes := m.Join("n1", shopHostCapabilities...), map[schema.Volume]bool{}
	node.Listen(func(d schema.Declaration) {
		node.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
			for _, resource := range d.Resources {
				module := schema.ModuleOf(resource.ID)
				r.Resources = append(r.Resources, schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "running"})
				if commit := resource.Env["COMMIT"]; commit != "" {
					m.running.Store(module, commit)
				}
				for _, mount := range resource.Mounts {
					volumes[schema.Volume{Module: module, Name: mount.Volume}] = true
				}
			}
			list, _ := json.Marshal(slices.Collect(maps.Keys(volumes)))
			r.Capabilities, r.Inventory = shopHostCapabilities, map[string]json.RawMessage{schema.InventoryVolumes: list}
		})
	})
	m.Builder("n1", m.build)
	m.startCatalogue(t.TempDir())
	m.run("assign", "db", "--node", "n1").wantExit(exitDone)
	return m
}

// build gives the module the kinds of data that its description lists.
func (m *handoverMesh) build(work reconciletest.Work) *schema.Result {
	stored, _ := m.repos.Load(work.Repository)
	git := func(args ...string) string { return strings.TrimSpace(stored.(*testenv.Repo).Run(args...)) }
	var module struct{ Name, Description string }
	if err := json.Unmarshal([]byte(git("show", "HEAD:"+work.Path+"/module.json")), &module); err != nil {
		m.t.Error(err)
	}
	return new(builtResult(module.Name, "1", func(manifest *schema.Manifest) {
		source, container := &manifest.Source, &manifest.Resources[0]
		source.Repository, source.Path, source.Commit, source.Tree = work.Repository, work.Path, git("rev-parse", "HEAD"), git("rev-parse", "HEAD:"+work.Path)
		container.Env = map[string]string{"COMMIT": source.Commit}
		if strings.Contains(module.Description, "database") {
			manifest.Requires, container.Env["URL"] = []schema.Requirement{{Name: "sql"}}, "${provision.sql.url}"
		}
		if strings.Contains(module.Description, "volume") {
			container.Mounts = []schema.Mount{{Volume: "uploads", Target: "/uploads"}}
		}
		if strings.Contains(module.Description, "secret") {
			manifest.OwnSecrets, container.Env["KEY"] = map[string]schema.OwnSecret{"key": {}}, "${secret.key}"
		}
		reconciletest.Current(manifest)
	}))
}

func (m *handoverMesh) commitModule(repo *testenv.Repo, dir, name, data string) string {
	repo.Write(dir+"/module.json", fmt.Sprintf(`{"name": %q, "description": %q,
		"resources": [{"id": "files", "type": "directory", "path": "/srv/files"}]}`, name, data))
	return repo.Commit(name)
}

func (m *handoverMesh) watch(repo *testenv.Repo) {
	m.t.Helper()
	m.repos.Store(repo.URL(), repo)
	m.run("repo", "add", repo.URL()).wantExit(exitDone)
}

func (m *handoverMesh) deploy(module string) result {
	m.t.Helper()
	return m.run("deploy", module, "-y", "--timeout=2m", "--no-backup") // the host writes no restore points
}

// follow runs the command that comes after lead in a result's hint.
func (m *handoverMesh) follow(r result, lead string) {
	m.t.Helper()
	_, command, found := strings.Cut(r.stdout+r.stderr, lead+" mesh ")
	if !found {
		m.t.Fatalf("%s: want a command after %q, got\n%s%s", r.command, lead, r.stdout, r.stderr)
	}
	m.run(append(strings.Fields(command[:strings.IndexAny(command, ",;\n")]), "-y")...).wantExit(exitDone)
}

func (m *handoverMesh) wantDatabase(module, want string) {
	m.t.Helper()
	got := ""
	for _, d := range reconciletest.Do(m.Mesh, api.DatabaseList, api.None{}).Databases {
		if slices.Contains(d.Users, module+"@n1") {
			got = d.Name
		}
	}
	if got != want {
		m.t.Errorf("database of %s = %q, want %q", module, got, want)
	}
}

func (m *handoverMesh) wantRunning(module, commit string) {
	m.t.Helper()
	if got, _ := m.running.Load(module); got != commit {
		m.t.Errorf("commit of %s = %v, want %s", module, got, commit)
	}
}

func TestLongRenamedModuleIsHeldBackUntilItsDataIsDecided(t *testing.T) {
	m, repo := newHandoverMesh(t), testenv.Git(t)
	const all = "database volume secret"
	m.commitModule(repo, "app", "notes", all)
	m.commitModule(repo, "blog", "blog", "database")
	m.commitModule(repo, "page", "page", "none")
	m.watch(repo)
	for _, module := range []string{"notes", "blog", "page"} {
		m.deploy(module).wantExit(exitDone)
	}

	m.commitModule(repo, "app", "journal", all)
	m.deploy("journal").wantExit(exitBlocked).wantStderr("notes", "database notes on db@n1", "volume uploads on n1", "secret key")
	restored := m.commitModule(repo, "app", "notes", all+" again")
	m.deploy("notes").wantExit(exitDone)
	m.wantRunning("notes", restored)

	// A push must not create the empty database either.
	m.commitModule(repo, "app", "journal", all)
	held := m.deploy("journal").wantExit(exitBlocked)
	m.run("assign", "journal", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantStdout("journal")
	m.wantDatabase("journal", "")
	m.follow(held, "to keep the database:")
	m.deploy("journal").wantExit(exitDone)
	m.wantDatabase("journal", "notes")
	m.follow(m.run("why", "notes"), "next:")
	m.run("module", "accept", "journal").wantExit(exitFailed).wantStderr("no rename")

	m.commitModule(repo, "app", "diary", all)
	m.follow(m.deploy("diary").wantExit(exitBlocked).wantStderr("replaces the module journal, and would start WITHOUT its database notes"), "to start empty:")
	m.deploy("diary").wantExit(exitDone)
	m.wantDatabase("diary", "diary")

	repo.Remove("blog")
	m.commitModule(repo, "news", "news", "database")
	m.deploy("news").wantExit(exitBlocked).wantStderr("database blog on db@n1")
	m.run("database", "use", "news", "--empty").wantExit(exitDone)
	m.deploy("news").wantExit(exitDone)
	m.wantDatabase("news", "news")

	m.commitModule(repo, "page", "site", "none")
	m.deploy("site").wantExit(exitDone)
}

func TestLongModuleInheritsDataFromAnotherRepositoryOnlyIfAccepted(t *testing.T) {
	m, first, second := newHandoverMesh(t), testenv.Git(t), testenv.Git(t)
	const all = "database volume secret"
	for repo, data := range map[*testenv.Repo]string{first: all, second: all + " too"} {
		m.commitModule(repo, "notes", "notes", data)
		m.commitModule(repo, "wiki", "wiki", data)
		m.commitModule(repo, "page", "page", "none")
	}
	original := first.Commit("first")
	m.watch(first)
	for _, module := range []string{"notes", "wiki", "page"} {
		m.deploy(module).wantExit(exitDone)
	}
	m.run("repo", "rm", first.URL(), "-y").wantExit(exitDone)
	m.watch(second)
	reconciletest.Until(t, "the second repository has the names", func() bool {
		modules := reconciletest.Do(m.Mesh, api.ModuleList, api.None{}).Modules
		return !slices.ContainsFunc(modules, func(s api.ModuleStatus) bool { return s.Repository == first.URL() })
	})

	m.deploy("page").wantExit(exitDone)
	held := m.deploy("notes").wantExit(exitBlocked).wantStderr(first.URL(), "database notes on db@n1", "volume uploads on n1", "secret key")
	m.run("push", "n1", "-y")
	m.run("stop", "notes", "-y").wantExit(exitDone)
	m.run("start", "notes", "-y").wantExit(exitDone)
	m.wantRunning("notes", original)
	m.wantDatabase("notes", "notes")
	next := m.commitModule(second, "notes", "notes", all+" changed")
	m.deploy("notes").wantExit(exitBlocked)
	m.addOperator("dev", "--role", "deployer").run("module", "accept", "notes").wantExit(exitFailed).wantStderr("lacks permission")
	m.follow(held, "to give it that data:")
	m.deploy("notes").wantExit(exitDone)
	m.wantRunning("notes", next)
	m.wantDatabase("notes", "notes")

	m.deploy("wiki").wantExit(exitBlocked)
	m.commitModule(second, "wiki", "handbook", all)
	m.deploy("handbook").wantExit(exitDone)
	m.wantDatabase("handbook", "handbook")

	// A restore at another address rewrites the URL.
	moved := strings.Replace(second.URL(), "127.0.0.1", "localhost", 1)
	m.repos.Store(moved, second)
	m.Transact(func(tx pgx.Tx) error { return catalogue.RewriteRepositoryURLs(t.Context(), tx, second.URL(), moved) })
	next = m.commitModule(second, "notes", "notes", all+" moved")
	m.deploy("notes").wantExit(exitDone)
	m.wantRunning("notes", next)
}
