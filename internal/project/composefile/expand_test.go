package composefile

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// The methods of tree implement [Tree]. A content that starts with "-> " is a symbolic link.

func (files tree) Stat(name string) (fs.FileMode, int64, error) {
	if content, isFile := files[name]; isFile && strings.HasPrefix(content, "-> ") {
		return fs.ModeSymlink, int64(len(content)), nil
	} else if isFile {
		return 0, int64(len(content)), nil
	}
	if names, _ := files.List(name); len(names) > 0 {
		return fs.ModeDir, 0, nil
	}
	return 0, 0, fs.ErrNotExist
}

func (files tree) Read(name string) ([]byte, error) {
	return []byte(strings.TrimPrefix(files[name], "-> ")), nil
}

func (files tree) List(dir string) (names []string, err error) {
	for name := range files {
		if inner, inside := strings.CutPrefix(name, dir+"/"); inside || dir == "." {
			names = append(names, strings.Split(inner, "/")[0])
		}
	}
	return names, nil
}

// expandShop expands the module shop in dir. section holds further fields of its "compose" object.
func expandShop(t *testing.T, files tree, dir, section string) (*Expansion, error) {
	t.Helper()
	module, err := schema.ParseModule("module.json", fmt.Appendf(nil, `{"name": "shop", "compose": {"files": ["compose.yaml"]%s}}`, section))
	must(t, err)
	return Expand(t.Context(), files, dir, module)
}

func manifestOf(x *Expansion) schema.Manifest {
	m := schema.Manifest{Schema: schema.Version, Module: "shop", Compose: x.Built, Claims: x.Module.Claims, OwnSecrets: x.Module.OwnSecrets}
	for _, r := range x.Module.Resources {
		r.Artifact = ""
		m.Resources = append(m.Resources, r)
	}
	return m
}

// release composes an expansion for a node. A config value that starts with "sealed" is secret.
func release(t *testing.T, x *Expansion, config map[string]string) (map[string]schema.Resource, []api.Blocked) {
	t.Helper()
	ingress := schema.Manifest{Schema: 1, Module: schema.IngressModule, Provides: []schema.Provision{{Name: schema.IngressProvision}}}
	in := compose.Input{Node: "n1", Config: map[string][]compose.Variable{}, Mesh: compose.Mesh{
		Nodes:       []compose.Node{{Name: "n1"}},
		Assignments: []compose.Assignment{{Module: "shop", Node: "n1"}},
		Manifests:   map[string]compose.Manifest{"shop": {Digest: "sha256:1", Document: manifestOf(x)}, "ingress": {Digest: "sha256:2", Document: ingress}},
	}}
	for name, value := range sortedByKey(config) {
		v := compose.Variable{Name: name, Value: value}
		if strings.HasPrefix(value, "sealed") {
			v = compose.Variable{Name: name, Sealed: &schema.Sealed{Info: name}}
		}
		in.Config["shop"] = append(in.Config["shop"], v)
	}
	for name := range x.Module.OwnSecrets {
		in.Secrets = append(in.Secrets, compose.Secret{Module: "shop", Name: name})
	}
	out, err := compose.Compose(in)
	must(t, err)
	resources := map[string]schema.Resource{}
	for _, r := range out.Declaration.Resources {
		resources[path.Base(r.ID)] = r
	}
	return resources, out.Blocked
}

func wantJSON(t *testing.T, subject string, value any, want string) {
	t.Helper()
	if got := string(mustMarshalJSON(t, value)); got != want {
		t.Errorf("%s = %s, want %s", subject, got, want)
	}
}

func TestRunTimeVariablesComeFromConfig(t *testing.T) {
	t.Parallel()
	x, err := expandShop(t, tree{".env": "COMMITTED=yes\nTAG=1", "web.env": "FILE=committed\nOTHER=kept", "compose.yaml": `
x-unused: ${NEVER:?}
services:
  web:
    image: web:${TAG}
    env_file: [.env.missing, web.env]
    command: serve ${FLAG} "${QUOTED}" --level=${LEVEL:-info}
    environment:
      PLAIN: $LEVEL/$${LITERAL}
      NESTED: ${A:-${B:-{"a":"100%7D"}}}
      ALT: ${LEVEL:+on}${UNSET+off}
      EMPTY: ${EMPTY-a}${EMPTY:-b}
      COMMITTED:
      ABSENT:
  db:
    image: postgres:16
    environment: ["POSTGRES_PASSWORD=${PASSWORD:?set it}"]
    healthcheck: {test: [CMD, check, "${PASSWORD}", "$${HOME}"]}
    secrets: [key]
secrets:
  key: {file: key.pem}
`}, "", `, "variables": {"TAG": "2"}`)
	must(t, err)
	wantJSON(t, "image", x.Module.Artifacts["web"].Reference, `"docker.io/library/web:2"`)
	_, blocked := release(t, x, nil)
	if len(blocked) != 1 || blocked[0].Reason != compose.ConfigMissing || blocked[0].Remedy != "mesh config set shop PASSWORD=… file.key=…" {
		t.Errorf("blocked without config = %+v, want ConfigMissing with the command", blocked)
	}
	config := map[string]string{
		"PASSWORD": "sealed", "file.key": "sealed", "LEVEL": "${debug}", "EMPTY": "", "env.web.FILE": "changed", "env.missing.KEY": "k", "STRIPE_KEY": "sealed",
	}
	got, blocked := release(t, x, config)
	wantJSON(t, "blocked", blocked, "null")
	wantJSON(t, "web's env", got["web"].Env, `{"ALT":"on","COMMITTED":"yes","EMPTY":"b","FILE":"changed","KEY":"k",`+
		`"NESTED":"{\"a\":\"100%7D\"}","OTHER":"kept","PLAIN":"${debug}/${LITERAL}"}`)
	wantJSON(t, "web's command", got["web"].Command, `["serve","","--level=${debug}"]`)
	wantJSON(t, "db's env", got["db"].Env, `{"POSTGRES_PASSWORD":"${secret.config:PASSWORD}"}`)
	wantJSON(t, "db's check", got["db"].Health.Exec, `["check","${secret.config:PASSWORD}","$${HOME}"]`)
	if len(got["db"].Secrets) != 2 || !got["db"].ExpandCommand || got["web"].Secrets != nil {
		t.Errorf("secrets of db = %v and of web = %v, want two and none", got["db"].Secrets, got["web"].Secrets)
	}
}

func TestSuppliedVariablesReachEveryServiceButDatabases(t *testing.T) {
	t.Parallel()
	module, err := schema.ParseModule("module.json", []byte(`{"name": "shop", "requires": ["postgresql"],
		"compose": {"files": ["compose.yaml"], "env": {"URL": "${provision.postgresql.url}"}}}`))
	must(t, err)
	x, err := Expand(t.Context(), tree{"compose.yaml": `
services:
  web: {image: "web:1", environment: {URL: laptop, A: "${URL:?}?ssl", B: "${B:-$URL}", C: "${URL:+on}"}}
  cache: {image: "redis:7"}
`}, "", module)
	must(t, err)
	wantJSON(t, "cache's env", x.Module.Resources[0].Env, "null")
	wantJSON(t, "web's env", x.Module.Resources[1].Env,
		`{"A":"${provision.postgresql.url}?ssl","B":"${config.B :-${provision.postgresql.url%7D}","C":"on","URL":"${provision.postgresql.url}"}`)
}

func TestMissingDotEnvStandsForConfigWithoutPrefix(t *testing.T) {
	t.Parallel()
	x, err := expandShop(t, tree{"compose.yaml": `
services:
  web: {image: "web:1", env_file: .env, environment: {MODE: file}}
  db: {image: "postgres:16", env_file: db.env}
`}, "", "")
	must(t, err)
	got, _ := release(t, x, map[string]string{"MODE": "config", "STRIPE_KEY": "s", "env.db.PASSWORD": "p", "file.key": "k"})
	wantJSON(t, "web's env", got["web"].Env, `{"MODE":"file","STRIPE_KEY":"s"}`)
	wantJSON(t, "db's env", got["db"].Env, `{"PASSWORD":"p"}`)
}

func TestExpandFollowsIncludesExtensionsAndLinksInTree(t *testing.T) {
	t.Parallel()
	x, err := expandShop(t, tree{
		"app/compose.yaml": "-> real.yaml", "app/db/.env": "VERSION=16", "app/base/src/Dockerfile": "FROM scratch", "app/db/init.sql": "select 1",
		"app/real.yaml": `
include: [db/compose.yaml]
x-common: &common {restart: on-failure, user: "1"}
services:
  web:
    <<: *common
    user: "2"
    extends: {file: base/base.yaml, service: base}
    environment: {B: own}
    ports: !reset []
    init: ${INIT:-true}
`, "app/base/base.yaml": `
services:
  root: {build: src, environment: {A: "${A:-2024-03-05}", B: base}, ports: ["1:1"]}
  base: {extends: root, volumes: ["~/cache:/cache"]}
`, "app/db/compose.yaml": `services: {db: {image: "postgres:${VERSION}", volumes: ["./init.sql:/init.sql:ro"]}}`,
	}, "app", "")
	must(t, err)
	wantJSON(t, "artifacts", x.Module.Artifacts, `{"db":{"kind":"upstream","reference":"docker.io/library/postgres:16"},`+
		`"web":{"kind":"image","dockerfile":"base/src/Dockerfile","context":"base/src"}}`)
	wantJSON(t, "db's files", x.Module.Resources[0].Files, `[{"target":"/init.sql","source":"db/init.sql","mode":"0444"}]`)
	wantJSON(t, "web", x.Module.Resources[1], `{"id":"web","type":"container","artifact":"web","env":{"A":"${config.A :-2024-03-05}","B":"own"},`+
		`"mounts":[{"source":"/root/cache","target":"/cache","create":true}],"networks":["shop"],"user":"2","restart":"on-failure","init":true}`)
}

func TestExpandReadsNothingFromThisMachine(t *testing.T) {
	outside := tree{"other.yaml": "services: {web: {image: 'leaked:1'}}", "vars": "A=leaked"}.write(t, t.TempDir())
	t.Chdir(outside)
	t.Setenv("TAG", "leaked")
	t.Setenv("HOME", outside)
	x, err := expandShop(t, tree{"link": "-> " + outside + "/vars", "compose.yaml": `
services:
  web: {image: "a:${TAG:-1}", environment: [TAG, "B=$HOME"], env_file: vars, secrets: [a, b, c], configs: [d, e], volumes: ["~/x:/x"]}
secrets: {a: {file: ` + outside + `/vars}, b: {file: link}, c: {environment: TAG}}
configs: {d: {file: ~/vars}, e: {content: $TAG}}
`}, "", "")
	must(t, err)
	if text := string(mustMarshalJSON(t, x)); strings.Contains(text, "leaked") || strings.Contains(text, outside) || strings.Contains(text, `"source":"link"`) {
		t.Errorf("expansion = %s, want nothing from this machine", text)
	}
	for _, text := range []string{
		"include: [OUT/other.yaml]", "include: [../other.yaml]", "include: [link.yaml]", "include: [up/other.yaml]", "include: [loop.yaml]",
		"include: [{path: own.yaml, env_file: OUT/vars}]", "include: [https://example.invalid/compose.yaml]",
		"services: {web: {extends: {file: OUT/other.yaml, service: web}}}", "services: {web: {extends: {file: other.yaml, service: web}}}",
		"services: {web: {image: 'a:1', env_file: OUT/vars}}", "services: {web: {image: 'a:1', label_file: OUT/vars}}",
		"services: {web: {image: 'a:1', volumes: ['./up:/up']}}", "services: {web: {image: 'a:1', volumes: ['../../../..:/up']}}",
		"services: {web: {build: ..}}", "services: {web: {image: 'a:${TAG:?}'}}",
		"services: {web: {build: OUT}}", "services: {web: {build: '~'}}", "services: {web: {build: 'https://example.invalid/a.git'}}",
		"services: {web: {build: {context: ., dockerfile: OUT/vars}}}", "include: ['~/other.yaml']", "include: ['oci://example.invalid/a:1']",
		"services: {web: {image: 'a:1', env_file: '~/vars'}}", "services: {web: {image: 'a:1', env_file: link.yaml}}",
		"services: {web: {image: 'a:1', volumes: ['/var/lib/mesh/shop/project-files/a/link:/a']}}",
	} {
		_, err := expandShop(t, tree{
			"app/compose.yaml": strings.ReplaceAll(text, "OUT", outside), "app/own.yaml": "services: {web: {image: 'a:1'}}", "other.yaml": "services: {}",
			"app/link.yaml": "-> " + outside + "/other.yaml", "app/up": "-> ..", "app/loop.yaml": "-> loop.yaml",
		}, "app", "")
		if err == nil || !strings.HasPrefix(err.Error(), "app/compose.yaml:1: ") || strings.Contains(err.Error(), mountPoint) {
			t.Errorf("%s: error = %v, want a refusal with the line", text, err)
		}
	}
}

func TestExpandErrorsNameLine(t *testing.T) {
	t.Parallel()
	const start = "services:\n  web:\n    image: web:1\n"
	aliases := "x-0: &a0 [x, x]\n"
	for i := range 30 {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		start + "    colour: red":                                                          "compose.yaml:4: services.web.colour is not a Compose key",
		start + "    ports:\n      - 80:80\n      - x:y":                                   "compose.yaml:6: services.web.ports.1: invalid",
		start + "    restart: sometimes":                                                   "compose.yaml:4: services.web.restart: ",
		start + "    user: ${WHO:?}":                                                       "compose.yaml:4: services.web.user: a required variable has no value",
		start + "    command: ${":                                                          "compose.yaml:4: services.web.command: invalid variable",
		start + "    stop_signal: a b":                                                     "compose.yaml:4: services.web.stop_signal: must be",
		start + "    depends_on: [db]":                                                     `compose.yaml:2: service "web" depends on undefined service "db"`,
		start + "    extends: web":                                                         "compose.yaml:4: services.web.extends: web in compose.yaml extends",
		start + "    environment: {<<: [A=b]}":                                             `compose.yaml:4: services.web.environment: "<<" merges only mappings`,
		start + "    ports: ['${P:-1-65535}:${P:-1-65535}']":                               "expands the project to more than 2 MiB",
		start + "    command: " + strings.Repeat("$A ", 50_000):                            "expands the project to more than 2 MiB",
		start + "    command: " + strings.Repeat("${A:-", 20) + strings.Repeat("}", 20):    "compose.yaml:4: services.web.command: variables are nested",
		start + "    volumes:\n" + numbered(1001, "      - ./%[1]d:/%[2]d\n"):              "compose.yaml:1: has more than 1000 mounts",
		start + "    x-ports:\n" + numbered(201, "      - h%[1]d.n%[2]d.test:80/https\n"):  "services.web: has more than 200 routes",
		start + "    environment:\n" + numbered(201, "      - SERVICE_URL_A%[1]dB%[2]d\n"): "the project has more than 199 addresses",
		"include: [compose.yaml]":                                                          "includes itself",
		extendsChain(7, 1000):                                                              "expands the project to more than 2 MiB",
		aliases + start:                                                                    "compose.yaml expands the project to more than 2 MiB",
		"services:\n\tweb: {}":                                                             "compose.yaml: line 2 is indented with a tab",
	} {
		if _, err := expandShop(t, tree{"compose.yaml": text}, "", ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100q: error = %.300v, want %q", text, err, want)
		}
	}
	_, err := expandShop(t, tree{"compose.yaml": start}, "", `, "routes": {"www": [{"port": 80}]}`)
	if want := `compose.routes in module.json names the service "www"`; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}

func TestAccessToNodeNeedsGrants(t *testing.T) {
	t.Parallel()
	for service, want := range map[string]string{
		"volumes: ['data:/a', './data:/b', './data/x:/c', '.:/d', './site:/e:ro', './db.sqlite:/d/db.sqlite'], networks: [default, own], ports: ['53:53']": "",
		"security_opt: [no-new-privileges], cap_drop: [ALL], labels: {a: b}":                                                                               "",

		"volumes: ['/var/run/docker.sock:/s', '/etc/timezone:/t:ro']":   "path:/var/run/docker.sock read:/etc/timezone",
		"volumes: ['/etc/localtime:/w', '/etc/localtime:/r:ro']":        "path:/etc/localtime",
		"volumes: ['/var/lib/mesh/other/project/data:/a', '~/.ssh:/b']": "path:/root/.ssh path:/var/lib/mesh/other/project/data",
		"volumes: ['bound:/a']":                                   "path:/srv",
		"privileged: true, network_mode: host":                    "host-network privileged",
		"devices: ['/dev/kvm'], cap_add: [cap_sys_admin]":         "capability:SYS_ADMIN device:/dev/kvm",
		"security_opt: ['seccomp=unconfined'], sysctls: {a.b: 1}": "security-option:seccomp=unconfined sysctls",
		"networks: [other]":                                       "network:shop-admin",
		"network_mode: bridge":                                    "network:bridge",
	} {
		x, err := expandShop(t, tree{"site/index.html": "hello", "db.sqlite": "\x00", "compose.yaml": "services: {web: {image: 'web:1', " + service + "}}\n" +
			"volumes: {data: {}, bound: {driver_opts: {o: bind, device: /srv}}}\nnetworks: {own: {}, other: {name: shop-admin}}"}, "", "")
		must(t, err)
		if got := strings.Join(compose.NeededGrants(manifestOf(x)), " "); got != want {
			t.Errorf("%s: grants = %q, want %q", service, got, want)
		}
		_, blocked := release(t, x, nil)
		if isHeld := len(blocked) == 1 && strings.HasSuffix(blocked[0].Remedy, "mesh module grant shop "+want); isHeld != (want != "") {
			t.Errorf("%s: blocked = %+v, want the command for %q", service, blocked, want)
		}
	}
}

func describePorts(module *schema.Module) string {
	var parts []string
	for _, r := range module.Resources {
		for _, route := range r.Routes {
			parts = append(parts, fmt.Sprintf("%s%s>%s:%d", route.Host, route.Path, r.ID, route.Port))
		}
		for _, port := range r.Ports {
			parts = append(parts, fmt.Sprintf("%s@%d", r.ID, port.Published().Host))
		}
	}
	return strings.Join(parts, " ")
}

func TestProposeRoutesOnlyWebPorts(t *testing.T) {
	t.Parallel()
	traefik := func(rule, more string) string {
		return `web: {image: "a:1", labels: {traefik.http.routers.w.rule: "` + rule + `", traefik.http.services.w.loadbalancer.server.port: 81` + more + `}}`
	}
	for _, test := range []struct {
		services string
		hints    Hints
		want     string
	}{
		{services: `web: {image: "a:1", ports: ["8080:3000", "9229:9229"]}, db: {image: "postgres:16", ports: ["5433:5432"]}`, want: ">web:3000"},
		{services: `api: {build: ., ports: ["8000:8000"]}, lb: {image: "nginx:1", ports: ["80:80", "443:443"]}`, want: ">lb:80 >api:8000"},
		{services: `git: {image: "a:1", ports: ["2222:22", "3000:3000"]}, admin: {image: "b:1", ports: ["127.0.0.1:81:80"]}`, want: ">git:3000 git@2222 admin@81"},
		{services: `app: {image: "a:1", ports: ["7392:7392"]}`, want: ">app:7392"},
		{services: `game: {image: "a:1", ports: ["25565:25565"]}, dns: {image: "a:1", ports: ["5000:5000/udp"]}`, want: "dns@5000 game@25565"},
		{services: `db: {image: "mysql:8", ports: [{target: 3306, published: 3306, mode: host}]}`, want: "db@3306"},
		{services: `a: {image: "a:1", ports: ["80:80"]}, b: {image: "a:1", ports: ["81:5000"]}`, hints: Hints{Port: 81, Host: "x.test"}, want: "x.test>b:5000"},
		{services: `app: {image: "a:1"}, db: {image: "redis:7"}`, hints: Hints{Port: 4567}, want: ">app:4567"},
		{services: `db: {image: "postgres:16", ports: ["5432:5432"]}`, hints: Hints{Port: 5432}, want: "error"},
		{services: traefik("Host(`a.test`) && PathPrefix(`/api`) || Host(`b.localhost`)", ""), want: "a.test/api>web:81 >web:81"},
		{services: traefik("Host(`a.test`)", ", traefik.http.routers.w.middlewares: auth"), want: ""},
		{services: traefik("Host(`a.test`) && ClientIP(`10.0.0.1`)", ""), want: ""},
		{services: `web: {image: "a:1", x-ports: ["a.test:8000/https", "81/http", "5432:5432/tcp@host"]}`, want: "a.test>web:8000 >web:81 web@5432"},
	} {
		files := tree{"compose.yaml": "services: {" + test.services + "}"}
		module, got := &schema.Module{Name: "shop", Compose: &schema.Compose{Files: []string{"compose.yaml"}}}, "error"
		test.hints.GuessRoutes = true
		proposed, err := Propose(t.Context(), files, "", module, test.hints)
		if err == nil {
			built, err := Expand(t.Context(), files, "", module)
			must(t, err)
			wantJSON(t, "the builder's module", built.Module, string(mustMarshalJSON(t, proposed.Module)))
			got = describePorts(built.Module)
		}
		if got != test.want {
			t.Errorf("%s: ports = %q (%v), want %q", test.services, got, err, test.want)
		}
	}
}

func TestCoolifyTemplateGetsAddressesAndSecrets(t *testing.T) {
	t.Parallel()
	x, err := expandShop(t, tree{"compose.yaml": `# slogan: A shop.
# port: 3000
x-shared: &shared
  - API=${SERVICE_URL_API}
services:
  api:
    image: api:1
    environment: [SERVICE_URL_API_8000, "HOST=$SERVICE_FQDN_WEB", "KEY=$SERVICE_HEX_64_KEY", "LEVEL=${LEVEL:?info}", "DB=$DB"]
  web:
    image: web:1
    environment: {<<: *shared, SERVICE_URL_WEB: /}
    volumes: [{type: bind, source: ./run.sh, target: /run.sh, content: "#!/bin/sh\necho ${HOME}"}]
  setup: {image: "setup:1", exclude_from_hc: true, restart: no}
  db:
    image: postgres:16
    environment: ["USER=$SERVICE_USER_DB", "PASSWORD=$SERVICE_PASSWORD_DB", "NAME=${DB:-shop}"]
    volumes: ["data:/data", "data/logs:/logs"]
`}, "", "")
	must(t, err)
	wantJSON(t, "secrets", x.Module.OwnSecrets, `{"hex-64-key":{"shared":true,"format":"hex:64"},`+
		`"password-db":{"shared":true,"format":"alphanumeric:32"},"user-db":{"shared":true,"format":"letters:16"}}`)
	got, blocked := release(t, x, map[string]string{"SERVICE_USER_DB": "old"})
	wantJSON(t, "blocked", blocked, "null")
	wantJSON(t, "routes", slices.Concat(got["web"].Routes, got["api"].Routes), `[{"host":"shop.localhost","port":3000},{"host":"api-shop.localhost","port":8000}]`)
	wantJSON(t, "api's env", got["api"].Env,
		`{"DB":"shop","HOST":"shop.localhost","KEY":"${secret.hex-64-key}","LEVEL":"info","SERVICE_URL_API_8000":"https://api-shop.localhost"}`)
	wantJSON(t, "web's env", got["web"].Env, `{"API":"https://api-shop.localhost","SERVICE_URL_WEB":"https://shop.localhost"}`)
	wantJSON(t, "web's files", got["web"].Files, `[{"target":"/run.sh","content":"#!/bin/sh\necho ${HOME}","mode":"0755"}]`)
	wantJSON(t, "db's env", got["db"].Env, `{"NAME":"shop","PASSWORD":"${secret.password-db}","USER":"old"}`)
	wantJSON(t, "db's second volume", x.Module.Resources[slices.IndexFunc(x.Module.Resources, func(r schema.Resource) bool { return r.ID == "db" })].Mounts[1],
		`{"volume":"data-logs","target":"/logs"}`)
	wantJSON(t, "web's check", got["web"].Health, `{"window":120}`)
	wantJSON(t, "setup's run-once", got["setup"].RunOnce, "true")
}

func TestLongHostExpandsSecretsInCommandAndHealthCheck(t *testing.T) {
	t.Parallel()
	d := newDocker(t, fmt.Sprintf("expand%d", os.Getpid()))
	files := tree{"compose.yaml": `
services:
  web:
    image: ` + d.importBusyBox() + `
    command: [sh, -c, 'test "$$0" = "$$1" && echo "$${#0}" && touch /started && exec sleep 600', "${PASSWORD:?}", "s3cr$${et}"]
    healthcheck: {test: [CMD, test, -e, /started, -a, "${PASSWORD}", "=", "s3cr$${et}"], interval: 1s, retries: 30}
    stop_signal: SIGKILL
    volumes: ["./data/a:/data"]
`}
	x, err := expandShop(t, files, "", "")
	must(t, err)
	n := newNode(d)
	manifest := n.buildManifest(&Result{Module: x.Module})
	manifest.Compose = x.Built
	n.apply(manifest, nil, []compose.Variable{{Name: "PASSWORD", Sealed: new(n.sealSecret("shop", "config", []byte("s3cr${et}")))}})
	d.expectLogs(engine.Name(d.name, "shop/web"), "9\n")
}
