package lab

import (
	"context"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/golden"
)

const (
	previewModule = "shop-preview-login"
	previewHost   = "preview-login." + shopHost
)

func (s shop) testEnvironments() {
	production := s.replica(s.m1, shopHost)
	node := s.machine(production.Node)
	manifest := strings.Replace(golden.Read(s, filepath.Join(s.work, "shop/module.json")), `["catalog"]`, `["own"]`, 1)
	s.write("shop/module.json", manifest)
	releases := map[string]string{"staging": s.commit("staging", "staging"), "preview-login": s.commit("preview/login", "preview")}
	s.runMesh("repo", "add", s.url, "--ref", "staging", "--env", "staging")
	s.Cleanup(func() { s.runMesh("env", "rm", "staging", "--delete-data", "-y") })
	s.runMesh("repo", "add", s.url, "--previews", "preview/*", "--preview-grace", "0s")
	s.runMesh("repo", "refresh", s.url)
	for env, release := range releases {
		s.runMesh("build", "shop-"+env)
		s.runMesh("assign", "shop-"+env, "--node", node.Name)
		s.runMesh("deploy", "shop-"+env, "-y")
		if r := s.replica(node, env+"."+shopHost); r.Release != release || r.Node != node.Name || r.CookieKey == production.CookieKey {
			s.Errorf("%s serves %+v, want %s on %s with its own cookie key", env, r, release, node.Name)
		}
		if got := s.sql(node, env+"."+shopHost, "SELECT release FROM migrations"); got != release {
			s.Errorf("the database of %s has the migrations %q, want only %s", env, got, release)
		}
	}
	s.assertPreviewIsIsolated(node)

	s.write("shop/module.json", strings.Replace(manifest, `"aliases"`, `"mounts": [{"source": "/srv", "target": "/srv"}], "aliases"`, 1))
	s.commit("preview/login", "mount")
	s.assertMeshFails("host-paths", "deploy", previewModule, "-y")

	s.must(s.git.Kill())
	s.Cleanup(func() { s.must(s.git.Start(context.Background())) })
	s.Log(s.tryRun(s.m1, "mesh", "repo", "refresh", s.url, "--timeout", "15s"))
	s.must(s.git.Start(s.Context()))
	s.waitFor("the forge responds", func() bool { _, err := s.tryRun(s.m1, "mesh", "repo", "refresh", s.url); return err == nil })
	database := s.sql(node, previewHost, "SELECT current_database()")

	s.runGit(s.work, "push", "-q", s.url, ":preview/login")
	s.runMesh("repo", "refresh", s.url)
	s.waitFor("the preview and its database are removed", func() bool {
		return len(s.containerIDs(node, previewModule)) == 0 && s.sql(node, shopHost, "SELECT 1 FROM pg_database WHERE datname = '"+database+"'") == ""
	})
	s.assertServes(production.Release)
	if got := s.sql(node, "staging."+shopHost, "SELECT release FROM migrations"); got != releases["staging"] {
		s.Errorf("staging has the migrations %q, want %s", got, releases["staging"])
	}
}

func (s shop) assertPreviewIsIsolated(node *lab.Machine) {
	production, preview := s.containerIDs(node, "shop")[0], s.containerIDs(node, previewModule)[0]
	reaches := func(container, host string) bool {
		_, err := s.tryRun(node, "docker", "exec", container, "timeout", "3", "wget", "-qO-", "http://"+host+":3000/")
		return err == nil
	}
	if !reaches(production, "catalog") || !reaches(preview, "own") {
		s.Error("production or the preview cannot reach its own alias")
	}
	address := s.mustRun(node, "docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", production)
	if reaches(preview, "catalog") || reaches(preview, address) {
		s.Error("the preview reaches production's container")
	}
	login, err := url.Parse(s.replica(node, previewHost).DatabaseURL)
	s.must(err)
	if !s.canLogIn(login.String()) {
		s.Error("the preview's login cannot open its own database")
	}
	login.Path = s.sql(node, shopHost, "SELECT current_database()")
	if s.canLogIn(login.String()) {
		s.Error("the preview's login opens production's database")
	}
}
