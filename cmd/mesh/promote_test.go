package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const promoteShop = "promote shop --from staging -y"

// stagedMesh runs the module shop on n1: production from main, and the environment staging from its branch.
type stagedMesh struct {
	*gitMesh
	fields string // further ones of module.json
}

// newStagedMesh deploys the version "one" to production, and "two" to staging, whose branch is one commit ahead.
func newStagedMesh(t *testing.T, fields string) *stagedMesh {
	m := &stagedMesh{gitMesh: newGitMesh(t), fields: fields}
	m.repo.Run("branch", "staging", m.commitOn("main", "one"))
	m.commitOn("staging", "two")
	url := m.repo.URL()
	m.mustRun("repo add "+url+" --ref main", "repo add "+url+" --ref staging --env staging",
		"assign shop --node n1", "assign shop-staging --node n1", "deploy shop -y", "deploy shop-staging -y")
	return m
}

func (m *stagedMesh) commitOn(branch, version string) string {
	m.repo.Run("symbolic-ref", "HEAD", "refs/heads/"+branch)
	m.writeApp("shop", "shop", m.fields, `"VERSION": "`+version+`"`)
	return m.repo.Commit(version)
}

// wantSettled checks that every view names the commit that serves, and that no command would replace it.
func (m *stagedMesh) wantSettled(version, commit, promotedFrom string) {
	m.t.Helper()
	m.mustRun("build --behind").wantStdout("nothing is behind")
	m.mustRun("behind --exit-code", "plan --exit-code", "push --behind -y", "deploy shop -y")
	m.wantVersion("shop", version)
	if status := m.moduleStatus("shop"); status.State != catalogue.StateOK || status.PromotedFrom != promotedFrom {
		m.t.Errorf("state = %s, promoted from %q; want ok and %q", status.State, status.PromotedFrom, promotedFrom)
	}
	if status := m.mustRun("status"); !slices.ContainsFunc(strings.Split(status.stdout, "\n"), func(line string) bool {
		return strings.HasPrefix(line, "shop ") && strings.Contains(line, commit[:7])
	}) {
		m.t.Errorf("status:\n%swant commit %.7s for shop", status.stdout, commit)
	}
	modules := reconciletest.Do(m.Mesh, api.ModuleOverview, api.ModuleOverviewIn{}).Modules
	shop := modules[slices.IndexFunc(modules, func(s api.ModuleSummary) bool { return s.Module == "shop" })]
	if shop.Health != api.HealthLive || shop.Deployed.Commit.Hash != commit {
		m.t.Errorf("overview: health = %s, deployed = %+v; want live at %s", shop.Health, shop.Deployed, commit)
	}
}

func TestPromotionLastsUntilProductionsRefChangesTheModule(t *testing.T) {
	m := newStagedMesh(t, "")
	one, two := m.repo.Run("rev-parse", "main"), m.repo.Run("rev-parse", "staging")
	m.run("promote", "shop", "--from", "staging").wantExit(exitUsage).
		wantStdout("shop-staging runs "+two[:12]+" two", "main does not contain this commit").wantStderr("promote it to shop?")
	m.wantSettled("one", one, "")

	promoted := m.mustRun(promoteShop).wantStdout("promoted  shop", "shop serves "+two[:7])
	if output := promoted.stdout + promoted.stderr; strings.Contains(output, "built") || strings.Contains(output, "; build") {
		t.Errorf("output = %s, want no mention of a build", output)
	}
	m.mustRun("status shop").wantStdout("promoted from staging")
	link := m.startLocalDashboard()
	visit := newBrowser(t, nil)
	visit(link.String(), nil)
	visit("http://"+link.Host+link.Path, link.Query())
	if page := visit("http://"+link.Host+"/modules/shop", nil); !strings.Contains(page, "Promoted from staging") || strings.Contains(page, "Not built") {
		t.Errorf("the dashboard's page = %s, want a promoted module", page)
	}

	m.repo.Run("symbolic-ref", "HEAD", "refs/heads/main")
	m.repo.Run("reset", "--hard")
	m.repo.Write("README", "another directory")
	m.repo.Commit("Explain")
	m.mustRun("repo refresh", "build shop").wantStdout("unchanged")
	m.wantSettled("two", two, "staging")
	m.mustRun("plan --ref main --exit-code")

	m.mustRun("rollback shop -y")
	m.wantSettled("one", one, "staging")
	m.mustRun(promoteShop)
	m.wantSettled("two", two, "staging")

	m.mustRun("deploy shop -y --replace --commit " + one)
	m.wantVersion("shop", "one")
	m.mustRun(promoteShop)
	three := m.commitOn("main", "three")
	m.mustRun("repo refresh", "behind").wantStdout("source changed")
	m.mustRun("deploy shop -y")
	if status := m.moduleStatus("shop"); status.BuiltFrom != three || status.PromotedFrom != "" {
		t.Errorf("status = %+v, want a build of %s", status, three)
	}
	m.wantVersion("shop", "three")
}

func TestPromotionIsRefused(t *testing.T) {
	m := newStagedMesh(t, `"build-variables": ["TOKEN"],`)
	url := m.repo.URL()
	m.repo.Run("branch", "fix", "staging")
	m.mustRun("repo add "+url+" --previews fix", "repo add "+url+" --ref staging --env qa", "assign shop-preview-fix --node n1", "deploy shop-preview-fix -y")
	m.mustRun("build shop-qa")
	refuse := func(o *operator, command string, code int, words ...string) {
		t.Helper()
		if r := o.run(strings.Fields(command)...).wantExit(code); !strings.Contains(r.stdout+r.stderr, strings.Join(words, " ")) {
			t.Errorf("%s printed %s%s, want %q", command, r.stdout, r.stderr, words)
		}
		if status := m.moduleStatus("shop"); status.PromotedFrom != "" || status.State == catalogue.StateFailed {
			t.Fatalf("status after %s = %+v, want no promotion and no failure", command, status)
		}
	}
	refuse(m.operator, "promote shop --from preview-fix -y", exitUsage, "is a preview")
	refuse(m.operator, "promote shop --from qa -y", exitBlocked, "shop-qa is not deployed")
	refuse(m.operator, "promote shop --from nosuch -y", exitFailed, "has no environment")
	refuse(m.operator, "promote shop-staging --from qa -y", exitUsage, "only production")

	m.mustRun("config set shop-staging TOKEN=canary-1 VITE_API=a")
	refuse(m.operator, promoteShop, exitBlocked, "built with other values of TOKEN, VITE_API")
	m.mustRun("deploy shop-staging --keep-build -y", "config set shop TOKEN=canary-2 OTHER=b")
	refuse(m.operator, promoteShop, exitBlocked, "differ: TOKEN, VITE_API")
	m.mustRun("config set shop TOKEN=canary-1 VITE_API=a")

	key, _ := writeSignerKey(t, "PUBLIC KEY")
	m.mustRun("registry trust " + m.host + " --key " + key)
	refuse(m.operator, promoteShop, exitFailed, "ImageNotTrusted")
	m.mustRun("registry untrust " + m.host + " -y")

	tester := m.addOperator("tester", "--role", "deployer", "--on", "module/shop-staging")
	refuse(tester, promoteShop, exitFailed, "lacks permission")
	owner := m.addOperator("owner", "--role", "deployer", "--on", "module/shop")
	refuse(owner, promoteShop, exitFailed, "on the whole mesh")

	// The catalogue never sees the promoted commit at the head of main.
	two := m.repo.Run("rev-parse", "staging")
	m.repo.Run("branch", "--force", "main", "staging")
	m.commitOn("main", "three")
	owner.mustRun(promoteShop).wantStdout("main contains this commit")
	m.wantSettled("two", two, "staging")

	m.mustRun("config set shop VITE_API=b --deploy -y").wantStderr("building the deployed commit again")
	m.wantSettled("two", two, "staging")
}

func TestPromotionKeepsProductionsPasswordAndImages(t *testing.T) {
	m := newGitMesh(t)
	m.Hold(builtResult(schema.IngressModule, "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
		manifest.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}))
	commit := func(host string) {
		m.repo.Write("module.json", fmt.Sprintf(`{"name": "shop", "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1", "update": "on-request"}},
			"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": %q, "port": 80}]}]}`, m.host, host))
		m.repo.Commit(host)
	}
	wantProtectedRoute := func() {
		t.Helper()
		if routes := m.container("n1", "shop").Routes; len(routes) != 1 || routes[0].Host != "shop.example.org" || routes[0].PasswordID == "" {
			t.Errorf("routes = %+v, want shop.example.org with a password", routes)
		}
	}
	commit("shop.example.org")
	m.repo.Run("branch", "production")
	url := m.repo.URL()
	m.mustRun("repo add "+url+" --ref production", "repo add "+url+" --ref main --env staging", "assign shop --node n1", "assign shop-staging --node n1",
		"route protect shop --host shop.example.org --password-file "+writeTempFile(t, "correct horse"), "deploy shop -y")
	m.push("app:1", "newer")
	m.mustRun("deploy shop-staging -y")

	m.run(strings.Fields(promoteShop)...).wantExit(exitBlocked).wantStderr("updates only on request", "--from staging --update-images")
	m.mustRun(promoteShop + " --update-images --soak 0")
	if got := m.patchLevel(m.container("n1", "shop").Image); got != "newer" {
		t.Errorf("production runs the image %q, want staging's", got)
	}
	wantProtectedRoute()

	m.repo.Write("README", "a second version")
	commit("shop.example.org")
	m.mustRun("deploy shop-staging -y", "route unprotect shop --host shop.example.org", promoteShop)
	wantProtectedRoute() // the removal waits for a deploy
	m.mustRun("route protect shop --host shop.example.org --password-file " + writeTempFile(t, "correct horse"))

	commit("open.example.org")
	m.mustRun("deploy shop-staging -y")
	m.mustRun(promoteShop)
	if routes := m.container("n1", "shop").Routes; len(routes) != 1 || routes[0].Host != "open.example.org" || routes[0].PasswordID == "" {
		t.Errorf("routes = %+v, want the new host name with the password", routes)
	}
}

func TestPromotedModuleIgnoresBasesAndPolicies(t *testing.T) {
	m := newGitMesh(t)
	commitBase := func(level string) {
		m.push("base:"+level, level)
		m.writeModule("base", `{"kind": "upstream", "reference": "`+m.host+`/base:`+level+`"}`)
		m.repo.Commit(level)
	}
	m.writeModule("shop", `{"kind": "upstream", "reference": "registry.mesh/modules/base/app:newest"}`)
	commitBase("old")
	m.repo.Run("branch", "production")
	m.repo.Write("shop/page", "two")
	commitBase("tested")
	url := m.repo.URL()
	m.mustRun("repo add "+url+" --ref production", "repo add "+url+" --ref main --env staging", "build base base-staging",
		"assign shop --node n1", "assign shop-staging --node n1", "deploy shop-staging -y", promoteShop)
	promoted := m.moduleStatus("shop").Digest

	commitBase("untested")
	m.repo.Run("checkout", "--quiet", "production")
	commitBase("patched")
	m.mustRun("repo refresh", "build --behind", "repo auto "+url+" deploy")
	m.repo.Run("checkout", "--quiet", "main")
	m.commitVersion("shop", "later")
	m.mustRun("repo refresh")
	m.awaitVersion("shop-staging", "later") // the policy visits shop first
	if jobs := decodeOutput[api.BuildListOut](m.mustRun("builds --module shop -o json")).Builds; len(jobs) != 1 {
		t.Errorf("jobs of shop = %+v, want only the promotion", jobs)
	}
	if got := m.moduleStatus("shop"); got.Digest != promoted || got.State != catalogue.StateOK {
		t.Errorf("status after new bases = %+v, want the promoted manifest %s", got, promoted)
	}

	// The ref gets the promoted files. Production's base then counts again, and not staging's.
	m.mustRun("repo auto " + url + " off")
	m.repo.Run("checkout", "--quiet", "production")
	m.repo.Write("shop/page", "two")
	m.repo.Commit("two")
	m.mustRun("repo refresh", "behind").wantStdout("registry.mesh/modules/base/app")
}
