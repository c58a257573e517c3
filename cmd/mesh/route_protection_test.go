package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// holdIngress gives the mesh a build of the ingress, and of the sign-in module login.
func (m *gitMesh) holdIngress() {
	m.Hold(builtResult(schema.IngressModule, "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
		manifest.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}), builtResult("login", "1", func(manifest *schema.Manifest) {
		manifest.Resources[0].Routes = []schema.Route{{Host: "login.test", Port: 4180}}
	}))
}

// requiredFor returns what the ingress of a node requires for a page, and whether it has a route for it.
func requiredFor(d schema.Declaration, host, path string) (ids access.IDs, isRouted bool) {
	var longest string
	for _, r := range d.Resources {
		for _, route := range r.Routes {
			if prefix := strings.TrimSuffix(route.Prefix(), "/") + "/"; route.Host == host && strings.HasPrefix(path+"/", prefix) && len(prefix) > len(longest) {
				longest = prefix
				ids = access.ParseIDs(route.PasswordID)
			}
		}
	}
	return ids, longest != ""
}

// wantStatus compares the status with which n1 answers a stranger who has no password.
func (m *gitMesh) wantStatus(host, path string, want int) {
	m.t.Helper()
	got := 200
	switch ids, isRouted := requiredFor(m.applied()["n1"], host, path); {
	case !isRouted:
		got = 404
	case ids[access.From] != "":
		got = 403
	case ids != access.IDs{}:
		got = 401
	}
	if got != want {
		m.t.Fatalf("status of %s%s = %d, want %d", host, path, got, want)
	}
}

// wikiMesh has the module wiki on n1, in a repository whose mesh.json is watched.
type wikiMesh struct {
	*commitMesh
	withPassword string // the flags that set one
}

func newWikiMesh(t *testing.T) *wikiMesh {
	m := &wikiMesh{
		commitMesh:   &commitMesh{gitMesh: newGitMesh(t)},
		withPassword: " --password-file " + writeTempFile(t, "a long password"),
	}
	m.holdIngress()
	first := m.commitAs("wiki", "wiki.test")
	m.mustRun("repo add " + m.repo.URL() + " --state")
	m.deploy(first).wantExit(exitDone)
	return m
}

func (m *wikiMesh) commitAs(name, host string) string {
	m.repo.Write("app/module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": %q, "port": 80}]}]}`, name, m.host, host))
	m.repo.Write("mesh.json", fmt.Sprintf(`{"schema": 1, "assignments": [{"module": "builder", "node": "b"}, {"module": %q, "node": "n1"}]}`, name))
	return m.repo.Commit("Name the module " + name)
}

func TestEnvironmentInheritsProtectionUntilItIsOpened(t *testing.T) {
	m := newWikiMesh(t)
	m.repo.Run("branch", "staging")
	m.mustRun("repo add "+m.repo.URL()+" --ref staging --env staging", "assign wiki-staging --node n1", "deploy wiki-staging -y")
	m.run("route", "unprotect", "wiki-staging").wantExit(exitFailed).wantStderr("no password was set")

	m.mustRun("route protect wiki"+m.withPassword).wantStdout("mesh deploy wiki --keep-build", "mesh deploy wiki-staging --keep-build")
	m.mustRun("deploy wiki -y", "deploy wiki-staging -y").wantStdout("staging.wiki.test/ gets a password")
	m.wantStatus("wiki.test", "/", 401)
	m.wantStatus("staging.wiki.test", "/", 401)

	m.mustRun("route unprotect wiki --deploy -y", "deploy wiki-staging -y")
	m.wantStatus("wiki.test", "/", 200)
	m.wantStatus("staging.wiki.test", "/", 401)

	m.mustRun("route protect wiki --from 192.0.2.7 --deploy -y"+m.withPassword, "route unprotect wiki-staging --from", "deploy wiki-staging -y")
	m.wantStatus("staging.wiki.test", "/", 401)
	m.mustRun("route unprotect wiki-staging --deploy -y").wantStdout("staging.wiki.test/ loses its password")
	m.wantStatus("wiki.test", "/", 403)
	m.wantStatus("staging.wiki.test", "/", 200)

	m.repo.Run("branch", "preview/a")
	m.mustRun("repo add "+m.repo.URL()+" --previews preview/*", "assign wiki-preview-a --node n1", "deploy wiki-preview-a -y")
	m.wantStatus("preview-a.wiki.test", "/", 403)
	m.mustRun("route unprotect wiki --previews", "route unprotect wiki --previews --from", "deploy wiki-preview-a -y")
	m.wantStatus("preview-a.wiki.test", "/", 200)
}

func TestRenamedModuleIsHeldBackUntilItIsProtected(t *testing.T) {
	for name, c := range map[string]struct {
		host, remedy string
		want         int
	}{
		"protect the successor": {"wiki.test", "route protect handbook", 401},
		"remove the old entry":  {"wiki.test", "route unprotect wiki", 200},
		"another host name":     {"handbook.test", "route protect handbook", 401},
	} {
		t.Run(name, func(t *testing.T) {
			m := newWikiMesh(t)
			m.mustRun("route protect wiki --deploy -y" + m.withPassword)
			renamed := m.commitAs("handbook", c.host)
			m.deploy(renamed, "--prune").wantExit(exitPartly).
				wantStdout("handbook does not serve", "without the password of wiki").wantStderr("mesh " + c.remedy)
			m.wantServed("ingress= wiki=")
			m.wantStatus("wiki.test", "/", 401)

			m.runWithInput(t.Context(), "a long password", nil, strings.Fields(c.remedy)...).wantExit(exitDone)
			m.deploy(renamed, "--prune").wantExit(exitDone)
			m.wantServed("handbook= ingress=")
			m.wantStatus(c.host, "/", c.want)
		})
	}
}

func TestHostNameOfARemovedModuleDoesNotPassToAnOpenOne(t *testing.T) {
	m := newWikiMesh(t)
	m.mustRun("route protect wiki --deploy -y" + m.withPassword)
	m.commitAs("handbook", "wiki.test")
	m.mustRun("repo refresh", "rm wiki -y", "build handbook", "assign handbook --node n1")
	m.run("deploy", "handbook", "-y").wantExit(exitBlocked).wantStderr("without the password of wiki", "mesh domain rm wiki wiki.test")
	m.mustRun("domain rm wiki wiki.test", "deploy handbook -y")
	m.wantStatus("wiki.test", "/", 200)
}

func TestPathIsProtectedWithoutARouteOfItsOwn(t *testing.T) {
	m := newWikiMesh(t)
	m.mustRun("route protect wiki --path /admin --from 192.0.2.0/24").wantStdout("mesh deploy wiki --keep-build")
	m.mustRun("deploy wiki -y").wantStdout("wiki.test/admin gets a list of allowed addresses")
	m.wantStatus("wiki.test", "/admin/", 403)
	m.wantStatus("wiki.test", "/", 200)
	if listed := m.mustRun("route ls"); listed.countLines("not deployed") > 0 {
		t.Errorf("route ls = %s, want no pending change", listed.stdout)
	}
	m.mustRun("route unprotect wiki --path /admin --from --deploy -y").wantStdout("wiki.test/admin loses its list")
	m.wantStatus("wiki.test", "/admin/", 200)
}

func TestProtectionFollowsARenamedRouteButNotAnAddedOne(t *testing.T) {
	m := newWikiMesh(t)
	deploy := func(paths ...string) {
		routes := `{"host": "wiki.test", "port": 80}`
		for _, path := range paths {
			routes += fmt.Sprintf(`, {"host": "wiki.test", "port": 80, "path": %q}`, path)
		}
		m.repo.Write("app/module.json", fmt.Sprintf(`{"name": "wiki", "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}},
			"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [%s]}]}`, m.host, routes))
		m.repo.Commit("Change the routes")
		m.mustRun("deploy wiki -y")
	}
	deploy("/admin")
	m.mustRun("route protect wiki --path /admin --deploy -y" + m.withPassword)
	deploy("/staff")
	m.wantStatus("wiki.test", "/staff", 401)
	deploy("/staff", "/api")
	for path, want := range map[string]int{"/": 200, "/api": 200, "/admin": 401, "/staff": 401} {
		m.wantStatus("wiki.test", path, want)
	}
}

func TestRollbackToAnotherHostNameAdmitsNobodyElse(t *testing.T) {
	for name, c := range map[string]struct{ module, host, rollback string }{
		"password":      {"--user team PASSWORD", "--user boss PASSWORD", "wiki --to v1"},
		"disjoint list": {"--from 192.0.2.0/24", "--from 198.51.100.7", "wiki --to v1"},
		"sign-in":       {"--auth login", "--auth login/staff", "wiki --to v1"},
		"node":          {"--from 192.0.2.0/24", "--from 198.51.100.7", "n1 --to GENERATION"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newWikiMesh(t)
			expand := strings.NewReplacer("PASSWORD", m.withPassword, "GENERATION", fmt.Sprint(m.Node("n1").Pushed)).Replace
			m.repo.Write("app/module.json", fmt.Sprintf(`{"name": "wiki", "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}},
				"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": "new.test", "port": 80}]},
				{"id": "docs", "type": "container", "artifact": "app", "routes": [{"host": "docs.test", "port": 80}]}]}`, m.host))
			m.repo.Commit("Change the host names")
			m.mustRun(expand("route protect wiki "+c.module), "deploy wiki -y", expand("route protect wiki --host new.test --deploy -y "+c.host))
			want, _ := requiredFor(m.applied()["n1"], "new.test", "/")
			for _, command := range []string{expand("rollback " + c.rollback), "stop wiki", "start wiki", "deploy wiki --keep-build"} {
				m.mustRun(command + " -y")
				if got, isRouted := requiredFor(m.applied()["n1"], "wiki.test", "/"); isRouted && got != want {
					t.Fatalf("after %s, wiki.test requires %q, want %q", command, got, want)
				}
			}
			m.wantStatus("new.test", "/", 404)
		})
	}
}

func TestRollbackToAnotherHostNameKeepsTheNarrowerList(t *testing.T) {
	m := newWikiMesh(t)
	m.commitAs("wiki", "new.test")
	m.mustRun("route protect wiki --from 192.0.2.0/24", "deploy wiki -y", "route protect wiki --host new.test --from 192.0.2.7 --deploy -y")
	want, _ := requiredFor(m.applied()["n1"], "new.test", "/")
	m.mustRun("rollback wiki --to v1 -y")
	if got, _ := requiredFor(m.applied()["n1"], "wiki.test", "/"); got != want {
		t.Errorf("wiki.test requires %q, want %q", got, want)
	}
}

func TestSignInModuleRollsBackToAVersionWithTwoContainers(t *testing.T) {
	m := newWikiMesh(t)
	build := func(version string, hasAdmin bool) {
		m.Hold(builtResult("login", version, func(manifest *schema.Manifest) {
			admin := manifest.Resources[0]
			admin.ID = "admin"
			admin.Routes = []schema.Route{{Host: "admin.test", Port: 4180}}
			manifest.Resources[0].Routes = []schema.Route{{Host: "login.test", Port: 4180}}
			if hasAdmin {
				manifest.Resources = append(manifest.Resources, admin)
			}
		}))
	}
	build("2", true)
	m.mustRun("assign login --node n1", "deploy login --no-build -y")
	build("3", false)
	m.mustRun("deploy login --no-build -y", "route protect wiki --auth login --deploy -y", "rollback login -y")
	m.wantStatus("wiki.test", "/", 401)
	m.wantStatus("login.test", "/", 200)
	m.wantStatus("admin.test", "/", 404) // the ingress would ask it, and it may admit everyone

	m.run("deploy", "login", "--keep-build", "-y").wantExit(exitBlocked).wantStderr("has routes to several containers")
	m.mustRun("route protect wiki --auth login --auth-host login.test --deploy -y", "deploy login --keep-build -y")
	m.wantStatus("admin.test", "/", 200)
}

func TestProtectionOfAnUnknownHostAndRemovalOfAProtectedDomainAreRefused(t *testing.T) {
	m := newWikiMesh(t)
	apply := func(fields string) result {
		return m.run("apply", "-f", writeTempFile(t, `{"schema": 1, `+fields+`}`), "--prune", "-y")
	}
	const refusal = "cannot protect wkii.test of wiki"
	m.run("route", "protect", "wiki", "--host", "wkii.test", "--from", "192.0.2.7").wantExit(exitUsage).wantStderr(refusal, "mesh route ls wiki")
	apply(`"allowed-addresses": [{"target": "wiki", "host": "wkii.test", "from": ["192.0.2.7"]}]`).wantExit(exitUsage).wantStderr(refusal)

	const list = `"allowed-addresses": [{"target": "wiki", "host": "staff.test", "from": ["192.0.2.7"]}]`
	apply(`"domains": [{"host": "staff.test", "module": "wiki"}], ` + list).wantExit(exitDone)
	m.mustRun("deploy wiki -y")
	const remedy = "mesh route unprotect wiki --host staff.test --from"
	m.run("domain", "rm", "wiki", "staff.test").wantExit(exitFailed).wantStderr(remedy)
	apply(`"domains": [], ` + list).wantExit(exitFailed).wantStderr(remedy)
	m.mustRun("stop wiki -y", "start wiki -y", "deploy wiki -y")
	m.wantStatus("staff.test", "/", 403)

	apply(`"domains": [], "allowed-addresses": []`).wantExit(exitDone)
	m.mustRun("deploy wiki -y")
	m.wantStatus("staff.test", "/", 404)
	m.wantStatus("wiki.test", "/", 200)
}

// protectedLife takes a module with one route through its life. Each kind of protection has another selector.
type protectedLife struct {
	*gitMesh
	name     string
	names    int       // how many host names it has had
	served   string    // that of production
	docs     string    // a second container, if any, as an element of the resources
	flags    [3]string // of mesh route protect, by kind
	selector [3]string // "module", "host" or "path", by kind
}

func TestNoChangeOfAProtectedModuleOpensAPage(t *testing.T) {
	random := testenv.Rand(t)
	m := &protectedLife{
		gitMesh:  newGitMesh(t),
		name:     "wiki",
		flags:    [3]string{"--password-file " + writeTempFile(t, "a long password"), "--from 192.0.2.7", "--auth login"},
		selector: [3]string{"module", "host", "path"},
	}
	random.Shuffle(len(m.selector), func(i, j int) { m.selector[i], m.selector[j] = m.selector[j], m.selector[i] })
	m.holdIngress()
	m.answerCommands()
	host := m.commitNewHost("main")
	m.repo.Run("branch", "staging")
	url := m.repo.URL()
	m.mustRun("repo add "+url+" --ref main", "repo add "+url+" --ref staging --env staging", "repo add "+url+" --previews preview/*", "build wiki")
	m.protectAndDeploy(host)

	steps := []struct {
		name string
		run  func()
	}{
		{"rename", m.rename},
		{"environment", func() { m.deployCopy("staging", "staging") }},
		{"preview", func() { m.deployCopy("preview/a", "preview-a") }},
		{"promotion", m.promote},
		{"rollback", m.rollBack},
		{"restore", m.restore},
		{"changed host name", m.changeHost},
	}
	random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range steps {
		t.Log(step.name)
		step.run()
		m.wantStatus(m.served, "/admin/users", 403)
		m.wantNeverOpen()
	}
	m.rollBackFromAStricterHost() // last, because its entry would hold back a deploy to another host name
	m.wantNeverOpen()
}

// answerCommands lets n1 run jobs, and save and restore data.
func (m *protectedLife) answerCommands() {
	n1 := m.hosts["n1"]
	n1.Execute(func(order command.Order) command.Answer {
		answer := command.Answer{ID: order.ID, State: command.StateSucceeded}
		switch order.Kind {
		case command.StartJob.Name:
			var in command.StartJobIn
			m.must(json.Unmarshal(order.Payload, &in))
			n1.ReportJob(command.JobStatus{Run: in.Run, State: api.JobSucceeded})
		case command.BackupSave.Name, command.RestoreStage.Name, command.RestoreSwap.Name, command.RestoreCommit.Name:
			var in command.BackupIn
			var out command.BackupOut
			m.must(json.Unmarshal(order.Payload, &in))
			for _, part := range in.Parts {
				part.Snapshot = "saved"
				out.Parts = append(out.Parts, part.BackupPart)
			}
			encoded, err := json.Marshal(out)
			m.must(err)
			answer.Result = encoded
		}
		return answer
	})
}

func (m *protectedLife) commitNewHost(branch string) (host string) {
	m.names++
	host = fmt.Sprintf("name%d.test", m.names)
	m.commitOn(branch, host)
	return host
}

// commitOn commits a version with a volume and a release job, so that each deploy writes a restore point.
func (m *protectedLife) commitOn(branch, host string) {
	m.repo.Run("symbolic-ref", "HEAD", "refs/heads/"+branch)
	m.repo.Write("module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}}, "resources": [%s
		{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": %q, "port": 80}], "mounts": [{"volume": "pages", "target": "/pages"}]},
		{"id": "migrate", "type": "job", "artifact": "app", "when": "release", "mounts": [{"volume": "pages", "target": "/pages"}]}]}`, m.name, m.host, m.docs, host))
	m.repo.Commit(host)
}

func (m *protectedLife) protectAndDeploy(host string) {
	selectors := map[string]string{"host": "--host " + host, "path": "--path /admin"}
	for kind, flags := range m.flags {
		m.mustRun("route protect " + m.name + " " + flags + " " + selectors[m.selector[kind]])
	}
	m.mustRun("assign "+m.name+" --node n1", "deploy "+m.name+" -y")
	m.served = host
}

func (m *protectedLife) changeHost() {
	m.served = m.commitNewHost("main")
	m.mustRun("deploy " + m.name + " -y")
}

func (m *protectedLife) deployCopy(branch, environment string) (host string) {
	m.repo.Run("update-ref", "refs/heads/"+branch, "main")
	host = m.commitNewHost(branch)
	module := m.name + "-" + environment
	m.mustRun("repo refresh", "assign "+module+" --node n1", "deploy "+module+" -y")
	m.wantStatus(environment+"."+host, "/admin/users", 403)
	return host
}

func (m *protectedLife) promote() {
	m.served = m.deployCopy("staging", "staging")
	m.mustRun("promote " + m.name + " --from staging -y")
}

func (m *protectedLife) rollBack() {
	earlier := m.served
	m.changeHost()
	m.wantSameProtection(earlier, "rollback "+m.name+" -y")
}

// rollBackFromAStricterHost gives the present host name an entry of its own, while a second one has the module's.
func (m *protectedLife) rollBackFromAStricterHost() {
	earlier := m.served
	stricter := [3]string{m.flags[access.Password], "--from 198.51.100.7", "--auth login/staff"}[slices.Index(m.selector[:], "module")]
	m.docs = `{"id": "docs", "type": "container", "artifact": "app", "routes": [{"host": "docs.test", "port": 80}]},`
	m.served = m.commitNewHost("main")
	m.mustRun("repo refresh", "build "+m.name, "route protect "+m.name+" --host "+m.served+" "+stricter, "deploy "+m.name+" -y")
	m.wantSameProtection(earlier, "rollback "+m.name+" -y")
}

func (m *protectedLife) restore() {
	earlier := m.served
	m.changeHost()
	var listed api.DataBackups
	m.must(json.Unmarshal([]byte(m.mustRun("backup ls "+m.name+" -o json").stdout), &listed))
	m.wantSameProtection(earlier, "backup restore "+m.name+" "+listed.Points[0].ID+" --with-version -y")
}

// wantSameProtection runs a command that returns to an earlier host name, which must require exactly what the present one does.
func (m *protectedLife) wantSameProtection(earlier, command string) {
	m.t.Helper()
	want, _ := requiredFor(m.applied()["n1"], m.served, "/admin/users")
	m.mustRun(command)
	m.served = earlier
	if got, _ := requiredFor(m.applied()["n1"], earlier, "/admin/users"); got != want {
		m.t.Fatalf("after %s, %s requires %q, want %q", command, earlier, got, want)
	}
}

func (m *protectedLife) rename() {
	previous := m.name
	m.name = "handbook"
	m.commitOn("main", m.served)
	m.mustRun("repo refresh", "build handbook", "module accept handbook -y", "rm "+previous+" -y", "assign handbook --node n1")
	m.run("deploy", "handbook", "-y").wantExit(exitBlocked).wantStderr("mesh route protect handbook")
	m.protectAndDeploy(m.served)
}

// wantNeverOpen checks each page of each declaration that has been sent. It also checks that the path's entry closes no other page.
func (m *protectedLife) wantNeverOpen() {
	m.t.Helper()
	var all []schema.Declaration
	m.must(m.Pool.QueryRow(m.t.Context(), `SELECT jsonb_agg(body) FROM mesh.declarations`).Scan(&all))
	for _, d := range all {
		var hosts []string
		for _, r := range d.Resources {
			for _, route := range r.Routes {
				hosts = append(hosts, route.Host)
			}
		}
		for _, host := range slices.Compact(hosts) {
			for _, path := range []string{"/", "/admin/users"} {
				ids, _ := requiredFor(d, host, path)
				for kind, id := range ids {
					if want := m.selector[kind] != "path" || path != "/"; (id != "") != want {
						m.t.Fatalf("generation %d: %s%s requires %q, want %s: %t", d.Generation, host, path, ids, m.flags[kind], want)
					}
				}
			}
		}
	}
}
