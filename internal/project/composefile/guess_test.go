package composefile

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// launchServices returns the routes that a first launch gives to some services, and its notes.
func launchServices(t *testing.T, services string, port int) (routes, notes string) {
	t.Helper()
	files := tree{"compose.yaml": "services: {" + services + "}"}
	module := &schema.Module{Name: "shop", Compose: &schema.Compose{Files: []string{"compose.yaml"}}}
	_, err := Propose(t.Context(), files, "", module, Hints{GuessRoutes: true, Port: port})
	must(t, err)
	built, err := Expand(t.Context(), files, "", module)
	must(t, err)
	for _, note := range built.Notes {
		notes += note.Message + "\n"
	}
	for i, r := range built.Module.Resources {
		for _, p := range r.Ports {
			if host := p.Published().Host; host == 80 || host == 443 {
				t.Errorf("%s publishes port %d, which the ingress needs", r.ID, host)
			}
		}
		built.Module.Resources[i].Ports = nil
	}
	return describePorts(built.Module), notes
}

func TestLaunchGuessesNoRouteForPrivateServices(t *testing.T) {
	t.Parallel()
	const adminer = `adminer: {image: "adminer:5", ports: ["8080:8080"]}`
	for name, test := range map[string]struct {
		services string
		port     int
		want     string
	}{
		"built services":           {`a: {build: ., ports: [3000]}, b: {build: ., ports: [8000]}, c: {image: "c:1", ports: [8080]}`, 0, ">a:3000 >b:8000"},
		"one of several images":    {`a: {image: "a:1", ports: [8080]}, web: {image: "b:1", ports: [3000]}`, 0, ">web:3000"},
		"dashboard beside a build": {`api: {build: ., ports: [8000]}, grafana: {image: "grafana/grafana:12", ports: [3000]}`, 0, ">api:8000"},
		"built on loopback":        {`web: {build: ., ports: ["127.0.0.1:3000:3000"]}`, 0, ""},
		"only port on loopback":    {`web: {image: "a:1", ports: ["[::1]:7392:7392"]}`, 0, ""},
		"helper of a private app":  {`app: {image: "a:1", ports: ["127.0.0.1:3000:3000"]}, stats: {image: "b:1", ports: [8080]}`, 0, ""},
		"only an admin page":       {adminer, 0, ""},
		"admin page on port 80":    {`web: {image: "dpage/pgadmin4:9", ports: ["80:80"]}`, 0, ""},
		"console of a broker":      {`ui: {image: "provectuslabs/kafka-ui:1", ports: [8080]}`, 0, ""},
		"named as a console":       {`db-admin: {build: ., ports: [8080]}`, 0, ""},
		"studio of an ORM":         {`tables: {build: ., command: npx prisma studio, ports: [5555]}`, 0, ""},
		"console of a store":       {`s3: {image: "minio/minio:1", ports: [9000]}`, 0, ""},
		"mail catcher":             {`mail: {image: "axllent/mailpit:1", ports: [8025]}`, 0, ""},
		"database in the tag":      {`stats: {image: "umami/dashboard:postgresql-2", ports: [3000]}`, 0, ">stats:3000"},
		"admin page on request":    {adminer + `, db: {image: "mysql:8"}`, 8080, ">adminer:8080"},
		"port that both may have":  {adminer + `, shop: {build: .}`, 8080, ">shop:8080"},
		"port that both have":      {adminer + `, shop: {build: ., ports: ["127.0.0.1:81:8080"]}`, 8080, ">shop:8080"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got, _ := launchServices(t, test.services, test.port); got != test.want {
				t.Errorf("routes = %q, want %q", got, test.want)
			}
		})
	}
}

func TestLaunchRoutesNothingThatAProxyHadClosed(t *testing.T) {
	t.Parallel()
	// service returns a service with labels, in which R and M abbreviate Traefik's prefixes.
	service := func(keys string, labels ...string) string {
		expand := strings.NewReplacer("R.", "traefik.http.routers.", "M.", "traefik.http.middlewares.")
		return "{" + keys + `, labels: ["` + expand.Replace(strings.Join(labels, `", "`)) + `"]}`
	}
	web := func(labels ...string) string { return "web: " + service(`build: ., ports: ["8080:8080"]`, labels...) }
	const site, secure, closed, open = "R.a.rule=Host(`a.test`)", "R.b.rule=Host(`a.test`)", "", "a.test>web:8080"
	for name, test := range map[string]struct{ services, want, note string }{
		"router for plain HTTP": {
			web(site, secure, "R.b.middlewares=staff", "M.staff.basicauth.users=a:hash"), closed, "mesh route protect shop --host a.test --user team;",
		},
		"published port": {web(site, "R.a.middlewares=staff@file"), closed, "mesh route protect shop --host a.test; then launch again with --port 8080"},
		"sign-in in a chain": {
			web(site, "R.a.middlewares=all@docker", "M.all.chain.middlewares=all,sso", "M.sso.forwardAuth.address=http://login:9091/verify",
				"M.sso.forwardAuth.authResponseHeaders=Remote-User, Remote-Email"),
			closed, "--auth login/verify --auth-header Remote-User --auth-header Remote-Email;",
		},
		"middleware of another service": {
			web(site, "R.a.middlewares=lan") + ", z: " + service(`image: "traefik:3"`, "M.lan.ipwhitelist.sourcerange=192.0.2.0/24, 2001:db8::/32"),
			closed, "192.0.2.0/24,2001:db8::/32",
		},
		"router on another service": {
			web(site, "traefik.http.services.w.loadbalancer.server.port=8080") + ", z: " + service(`image: "a:1"`, secure, "R.b.service=w@docker", "R.b.middlewares=x"),
			closed, "mesh route protect shop --host a.test;",
		},
		"middleware of an entry point": {
			web(site) + `, z: {image: "traefik:3", command: [--entryPoints.web.http.middlewares=staff@file], ports: ["80:80", "443:443"]}`, closed, "restricts access",
		},
		"rule without a host":   {web(site, "R.b.rule=PathPrefix(`/admin`)", "R.b.middlewares=x"), closed, "mesh route protect shop;"},
		"address in the rule":   {web(site + " && ClientIP(`192.0.2.1`)"), closed, "--host a.test --from 192.0.2.1;"},
		"excluded path":         {web(site + " && !PathPrefix(`/admin`)"), closed, "restricts access"},
		"private entry point":   {web(site, "R.a.entrypoints=internal"), closed, "restricts access"},
		"client certificates":   {web(site, "R.a.tls.options=mtls@file"), closed, "restricts access"},
		"unset variable":        {web(site, "R.a.middlewares=${GUARD}"), closed, "restricts access"},
		"labels for Swarm":      {`web: {build: ., ports: [8080], deploy: {labels: {traefik.http.routers.a.middlewares: x}}}`, closed, "restricts access"},
		"Coolify":               {"web: " + service(`image: "a:1", environment: [SERVICE_URL_WEB_8080]`, "M.a.basicauth.users=a:hash"), "", "--user team"},
		"Caddy":                 {web("caddy=a.test", "caddy.basicauth.me=hash"), closed, "because caddy.basicauth.me restricts"},
		"Uncloud":               {`web: {build: ., ports: [8080], x-caddy: "a.test { forward_auth login }"}`, closed, "because x-caddy restricts"},
		"nginx-proxy":           {`web: {build: ., ports: [8080], environment: [NETWORK_ACCESS=internal]}`, closed, "because NETWORK_ACCESS restricts"},
		"SWAG":                  {web("swag=enable", "swag_auth=authelia"), closed, "because swag_auth restricts"},
		"changed path":          {web(site, "R.a.middlewares=s", "M.s.stripprefix.prefixes=/a"), closed, "add the route in module.json"},
		"admin page":            {"db-ui: " + service(`image: "adminer:5"`, site), "", "is an admin page"},
		"tool for a laptop":     {"mail: " + service(`image: "axllent/mailpit:1"`, "R.a.rule=Host(`mail.localhost`)"), "", "developer's tool"},
		"store with a domain":   {"s3: " + service(`image: "minio/minio:1", expose: [9000]`, site), "a.test>s3:9000", ""},
		"redirect to HTTPS":     {web(site, secure, "R.a.middlewares=tls", "M.tls.redirectscheme.scheme=https"), open, ""},
		"redirect of elsewhere": {web(site, secure, "R.a.middlewares=https-redirect"), open, ""},
		"second way in":         {web(site, secure+" && Header(`Upgrade`, `websocket`)"), open, ""},
		"open Caddy":            {web("caddy=a.test", "caddy.reverse_proxy={{upstreams 8080}}"), ">web:8080", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, notes := launchServices(t, test.services, 0)
			if got != test.want {
				t.Errorf("routes = %q, want %q", got, test.want)
			}
			assertContains(t, notes, test.note)
		})
	}
}

func TestLaunchDoesNotRoutePastCaddyToAnAdminPage(t *testing.T) {
	t.Parallel()
	module := &schema.Module{Name: "shop", Compose: &schema.Compose{Files: []string{"compose.yaml"}}}
	_, err := Propose(t.Context(), tree{"Caddyfile": "db.test {\n\treverse_proxy adminer:8080\n}\n", "compose.yaml": `
services:
  caddy: {image: "caddy:2", volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro"], ports: ["80:80", "443:443"]}
  adminer: {image: "adminer:5"}
`}, "", module, Hints{GuessRoutes: true})
	if want := "launch with port 8080 to route adminer"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
