package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestGuardedComposeRouteIsDeployedOnlyWithAProtection(t *testing.T) {
	m := newGitMesh(t)
	m.Hold(builtResult(schema.IngressModule, "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
		manifest.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}))
	commit := func(version, keys string) {
		m.repo.Write("compose.yaml", "services: {run: {image: '"+m.host+"/app:1', environment: {VERSION: "+version+"}, "+keys+"}}")
		m.repo.Commit(version)
	}
	protect := func(module string) string {
		return "route protect " + module + " --password-file " + writeTempFile(t, "correct horse")
	}
	m.repo.Write("module.json", `{"name": "shop", "compose": {"files": ["compose.yaml"], "routes": {"run": [{"host": "shop.example.org", "port": 80}]}}}`)
	commit("open", "init: true")
	m.repo.Run("branch", "production")
	url := m.repo.URL()
	m.mustRun("repo add "+url+" --ref production", "repo add "+url+" --ref main --env staging", "assign shop --node n1", "assign shop-staging --node n1",
		"deploy shop -y", "deploy shop-staging -y")

	commit("guarded", "x-caddy: 'shop.example.org { basic_auth }'")
	m.run("deploy", "shop-staging", "-y").wantExit(exitBlocked).wantStderr("x-caddy restricts access", "mesh route protect shop-staging;")
	m.wantVersion("shop-staging", "open")
	m.mustRun(protect("shop-staging"), "deploy shop-staging -y")

	m.run(strings.Fields(promoteShop)...).wantExit(exitBlocked).wantStderr("x-caddy restricts access", "mesh route protect shop;")
	m.wantVersion("shop", "open")
	m.mustRun(protect("shop"), promoteShop)
	if routes := m.container("n1", "shop").Routes; len(routes) != 1 || routes[0].PasswordID == "" {
		t.Errorf("routes = %+v, want one with a password", routes)
	}

	// Without the restriction the pages can be opened, and a rollback to it is not refused.
	commit("reopened", "init: true")
	m.mustRun("route unprotect shop", "route unprotect shop-staging", "deploy shop-staging -y", "rollback shop-staging -y")
	m.wantVersion("shop-staging", "guarded")
}
