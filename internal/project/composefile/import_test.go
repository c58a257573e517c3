package composefile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/schema"
)

func TestImport(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file   string
		beside tree
		// want lists substrings expected in the module's JSON or the warnings. A leading "!" means that the
		// substring must be absent.
		want []string
	}{
		"ports without a health check": {`services:
  a: {image: "a:1", ports: ["81:80"]}
  b: {image: "a:1", ports: ["82:80"]}
  checked: {image: "a:1", ports: ["83:80"], healthcheck: {test: "true"}}
  worker: {image: "a:1"}`, nil, []string{"healthcheck: not set for a, b: ", `add "health"`}},
		"date": {"x-e: &e {SINCE: 2024-03-05}\n" + composeFileWithService("environment: {<<: *e, UNSET: }, ports: !reset []"), nil,
			[]string{`"env":{"SINCE":"2024-03-05"}`, "environment: not imported, as the values come from the shell: UNSET;"}},
		"date in an included file": {"include: [b.yaml]", tree{"b.yaml": composeFileWithService("environment: {SINCE: 2024-03-05}")},
			[]string{`"SINCE":"2024-03-05"`, "!Compose reads"}},
		"numbers": {composeFileWithService("environment: {V: 1.10, N: 5}, cpus: 0.1"), nil,
			[]string{"V: Compose reads 1.10 as 1.1; quote", "!N: Compose", `"cpus":0.1}`}},
		"merged numbers": {"x-a: &a {V: 1.10}\nx-b: &b {<<: *a, MASK: 022}\nx-n: &n 2.50\n" + composeFileWithService("environment: {<<: [*b], N: *n}"), nil,
			[]string{"V: Compose reads 1.10 as 1.1", "MASK: Compose reads 022 as 18", "N: Compose reads 2.50 as 2.5"}},
		"shell operator in a command": {composeFileWithService(`command: migrate && serve, entrypoint: "sh -c 'a; b'"`), nil,
			[]string{`"command":["migrate"]`, "services.app.command: as in Compose, the text is cut", "!services.app.entrypoint"}},
		"references in .env": {composeFileWithService("environment: [B, C_NAME, D]"),
			tree{".env": "B='x$word'\nC_NAME=${UNSET:-c} # $word\nD=${C_NAME}$PWD\nF=${UNSET:-}\nBARE\n"}, []string{`"C_NAME":"c"`}},
		"literal equal to .env": {composeFileWithService("environment: {MODE: live, REGION: }"), tree{".env": "MODE=live\nREGION=eu"},
			[]string{"!${MODE}", "${REGION}: its value in .env"}},
		"override without services": {composeFileWithService(""), tree{"compose.override.yaml": "x-a: {image: a}\nvolumes: {build: {}}\nmodels: {image: {model: a}}"},
			[]string{`"id":"app"`}},
		"COMPOSE_PATH_SEPARATOR": {composeFileWithService(""),
			tree{".env": "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=compose.yaml,db.yaml,", "db.yaml": "services: {db: {image: b:1}}"}, []string{`"id":"db"`}},
		"variables passed through": {composeFileWithService("environment: [A, B, REGION, AUTH_SALT]"), tree{".gitignore": ".env", ".env": "REGION=eu\nAUTH_SALT=canary"},
			[]string{"from the shell: A, B;", "${REGION}: its value in .env is written", "set AUTH_SALT in your shell and run: printf", "!canary"}},
		"project name": {"name: old\n" + composeFileWithService(`environment: {DB: "${COMPOSE_PROJECT_NAME}"}`), nil,
			[]string{`"DB":"shop"`, "${COMPOSE_PROJECT_NAME}: replaced by the module's name, shop;"}},
		"COMPOSE_FILE": {composeFileWithService(""),
			tree{".env": "COMPOSE_FILE=./compose.yaml:db.yaml", "db.yaml": "services: {db: {image: b:1}}", "compose.override.yaml": "services: {debug: {image: c:1}}"},
			[]string{`"id":"app"`, `"id":"db"`, `!"id":"debug"`, "COMPOSE_FILE adds db.yaml"}},
		"COMPOSE_FILE of another project": {composeFileWithService(""), tree{".env": "COMPOSE_FILE=dev.yaml"}, []string{`"id":"app"`, "COMPOSE_FILE is not used"}},
		"Latin-1 in a comment of .env":    {composeFileWithService("environment: [A]"), tree{".env": "# caf\xe9\nA=1"}, []string{`"A":"1"`}},
		"one-letter volume in the long syntax": {composeFileWithService("volumes: [{type: volume, source: d, target: /data}]") + "volumes: {d: }", nil,
			[]string{`{"volume":"d","target":"/data"}`}},
		"health window": {composeFileWithService("healthcheck: {test: [CMD, ready], interval: 5s, retries: 10, start_period: 2s, timeout: 1s}"), nil,
			[]string{`"health":{"exec":["ready"],"interval":5,"window":53,"timeout":1}`}},
		"health disabled": {composeFileWithService("healthcheck: {test: [NONE]}"), nil, []string{`"health":{"disable":true}`}},
		"colliding names": {"services: {A_b: {image: a:1}, a-b: {image: b:1, depends_on: [A_b]}, artifact: {image: c:1}}", nil,
			[]string{`"id":"a-b","type":"container","after":["a-b-2"]`, `"aliases":["A_b"]`, `"aliases":["artifact"]`}},
		"image of another service": {"services: {web: {build: ., image: mine}, worker: {image: 'mine:latest'}}", nil,
			[]string{`"id":"worker","type":"container","artifact":"web"`, "!upstream"}},
		"replicas and free ports": {"services: {a: {image: a:1, scale: 2, ports: [80]}, b: {image: b:1, ports: ['80:80'], depends_on: [a]}}", nil,
			[]string{`"host":81`, `"host":82`, `"after":["a","a-2"]`, `"aliases":["a"]`, `"mesh.copy-of":"a"`}},
		"profiles": {"services: {a: {image: a:1, profiles: [web]}, wipe: {image: b:1, profiles: [tools]}}", tree{".env": "COMPOSE_PROFILES=web"},
			[]string{`"id":"a"`, `!"id":"wipe"`, "--profile tools"}},
		"password in an ignored .env": {
			composeFileWithService(`environment: ["URL=pg://${NAME}:${DB_PASSWORD}@db", DB_PASSWORD]`),
			tree{".gitignore": ".env", ".env": "DB_PASSWORD=canary\nNAME=me"},
			[]string{`"DB_PASSWORD":"${secret.db-password}","URL":"pg://me:${secret.db-password}@db"`, "!canary"}},
		"literals equal to an ignored password": {
			composeFileWithService(`environment: {HOST: db, A: "${A_PASSWORD}", B: "${B_PASSWORD}"}, configs: [c], volumes: ["${SSH_PRIVATE_KEY}:/key"]`) +
				`configs: {c: {content: "db ${A_PASSWORD}"}}`,
			tree{".gitignore": ".env", ".env": "A_PASSWORD=db\nB_PASSWORD=db\nSSH_PRIVATE_KEY=/srv/key"},
			[]string{`{"A":"${secret.a-password}","B":"${secret.b-password}","HOST":"db"}`, `"content":"db ${secret.a-password}"`, `"source":"/srv/key"`}},
		"env files": {composeFileWithService("env_file: [a b.env, {path: absent, required: false}]"), tree{"a b.env": "A=canary"},
			[]string{"a b.env'", "absent is not imported", "!canary"}},
		"node paths": {composeFileWithService("volumes: [/srv/absent/:/a, /run/absent.sock:/b, vol:/c]") +
			"volumes: {vol: {driver_opts: {type: none, o: bind, device: /mnt/v}}}", nil,
			[]string{`"target":"/a","create":true}`, `"target":"/b"}`, `{"source":"/mnt/v","target":"/c"}`}},
		"ignored files": {
			composeFileWithService("volumes: [./data:/data, ./key.pem:/key:ro, ./app.db:/app.db]"),
			tree{".gitignore": "data\n*.pem\n*.db", "data/rows": "1", "key.pem": "canary", "app.db": "\x00"},
			[]string{"!archive", `"source":"/var/lib/mesh/shop/project/data"`, `"content":"${secret.key-pem}"`, "git ignores app.db; copy it"}},
		"ignored file in a read-only directory": {composeFileWithService("volumes: [./tls:/tls:ro]"),
			tree{".gitignore": "*.key", "tls/site.crt": "a", "tls/site.key": "b"},
			[]string{"tls/ is mounted without the files that git ignores, such as site.key"}},
		"placeholder": {composeFileWithService("volumes: ['${PWD}/data:/data'], user: '70'"), tree{"data/.gitkeep": ""},
			[]string{"!archive", `"path":"/var/lib/mesh/shop/project/data","owner":"70"`}},
		"large file": {composeFileWithService("volumes: [./geo/map:/map:ro]"), tree{"geo/map": strings.Repeat("x", schema.MaxContainerFile+1)},
			[]string{`"source":"/var/lib/mesh/shop/files-geo/map"`}},
		"writable configuration": {composeFileWithService("volumes: [./site:/etc/site]"), tree{"site": "a"},
			[]string{`"source":"site","mode":"0644"`, "if writes must persist"}},
		"anonymous volume": {"services: {a: {image: a:1, volumes: [/data]}}", nil, []string{`{"volume":"a-data","target":"/data"}`}},
		"data file": {composeFileWithService("volumes: [./db/rows.json:/rows.json]"), tree{"db/rows.json": "[]"},
			[]string{`"sync-to":"/var/lib/mesh/shop/project/db"`, `"source":"/var/lib/mesh/shop/project/db/rows.json"`}},
		"volume inside a read-only mount": {composeFileWithService("volumes: [./src:/src:ro, /src/cache]"), tree{"src/a": "a"},
			[]string{`"path":"/var/lib/mesh/shop/project/src/cache"`, `"source":"/var/lib/mesh/shop/project/src"`}},
		"configs": {composeFileWithService("configs: [a, {source: b, target: /etc/b, uid: '7', mode: 0440}]") +
			"configs: {a: {content: '$${A}'}, b: {file: b}}", tree{"b": "b"},
			[]string{`{"target":"/a","content":"$${A}","mode":"0444"}`, `{"target":"/etc/b","source":"b","mode":"0440","owner":"7:0"}`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			result, err := importComposeText(t, c.file, c.beside)
			must(t, err)
			assertContains(t, string(mustMarshalJSON(t, result.Module))+"\n"+notesText(result.Notes), c.want...)
		})
	}
}

// refused maps Compose files that must fail to import to a substring of the expected error.
var refused = map[string]string{
	composeFileWithService("build: https://git.example/a.git"): "services.app.build.context: " +
		"https://git.example/a.git is outside the repository",
	composeFileWithService("build: .."):                                                        "so the service would be missing",
	composeFileWithService("volumes: [vol:/v]") + "volumes: {vol: {external: true}}":           "volumes.vol.external: an empty volume would replace its data",
	composeFileWithService("volumes: [vol:/v]") + "volumes: {vol: {driver_opts: {type: nfs}}}": "volumes.vol.driver_opts: an empty volume",
	composeFileWithService("volumes_from: ['container:old']"):                                  "their data would be missing",
	composeFileWithService("volumes: [{type: image, source: b, target: /b}]"):                  "the data at /b would be missing",
	"services: {a: {image: a:1, volumes: [/data]}, b: {image: b:1, volumes_from: [a]}}":        "services.b.volumes_from: not supported",
	composeFileWithService("profiles: [a]"):                                                    "no service is enabled",
	composeFileWithService("user: '${WHO:?}'"):                                                 "set variables in .env",
	composeFileWithService("env_file: wide.env"):                                               "wide.env is UTF-16",
	composeFileWithService("extends: {file: compose.yaml, service: app}"):                      "extends itself",
	"services:\n  app:\n    image: \"a:1\n    init: true\n":                                    "a quoted scalar that starts on line 3",
	"services:\n  app:\n\timage: a:1\n":                                                        "line 3 is indented with a tab",
	"services:\n  app:\n    image: a:1\n    \u00a0read_only: true\n":                           "line 4 has a no-break space",
	"services:\n  app:\n    image:\u00a0a:1\n    read_only: true\n":                            "line 3 has a no-break space",
	"services:\n  app:\n    image:\u00a0a:1\n":                                                 "line 3 has a no-break space",
	"services:\n  app:\n    image: a:1\n    environment:\n      \u200bNAME: text\n":            "line 5 has an invisible character",
	"```yaml\n" + composeFileWithService(""):                                                   "line 1 is a Markdown code fence",
	"# caf\xe9\n" + composeFileWithService(""):                                                 "line 1 is not valid UTF-8",
	composeFileWithService("volumes: ['d:/data']") + "volumes: {d: }":                          "Compose reads d: as a Windows drive",
	composeFileWithService("volumes: ['d:/data:ro']") + "volumes: {d: }":                       "Compose reads d: as a Windows drive",
	"web: {image: a:1}": `must be indented under a "services:" line`,
	"":                  "compose.yaml is empty",
}

func TestImportNamesTheCauseOfARefusal(t *testing.T) {
	t.Parallel()
	for file, want := range refused {
		if _, err := importComposeText(t, file, tree{".gitignore": "", "wide.env": "\xff\xfeA\x00"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("import of %q = %v, want an error with %q", file, err, want)
		}
	}
}

func TestMissingFileInComposeFileVariable(t *testing.T) {
	t.Parallel()
	file := Find(tree{"compose.yaml": composeFileWithService(""), ".env": "COMPOSE_FILE=compose.yaml:local.yaml"}.write(t, t.TempDir()))
	const want = "COMPOSE_FILE in .env lists local.yaml, which does not exist"
	if _, err := importFile(t, file); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one with %q", err, want)
	}
	_, err := Import(t.Context(), Options{Name: "shop", Files: []string{file}, NoOverride: true})
	must(t, err)
}

func TestAliasedValueIsReportedOnce(t *testing.T) {
	t.Parallel()
	result, err := importComposeText(t, "x-v: &v 1.10\n"+composeFileWithService("environment: {A: *v, B: *v}"), nil)
	must(t, err)
	if notes := notesText(result.Notes); strings.Count(notes, "Compose reads") != 1 {
		t.Errorf("want one warning about 1.10 in:\n%s", notes)
	}
}

func TestImportRefusesHugeFilesUnread(t *testing.T) {
	t.Parallel()
	for huge, file := range map[string]string{
		"compose.yaml": "", "compose.override.yaml": composeFileWithService(""), ".env": composeFileWithService(""),
		"app.env": composeFileWithService("env_file: app.env"), "labels": composeFileWithService("label_file: labels"),
		"base.yaml": composeFileWithService("extends: {file: base.yaml, service: a}"), "sub/nested.yaml": "include: [sub/a.yaml]",
		"sub/.env": "include: [{path: [sub/a.yaml]}]", "sub.env": "include: [{path: sub/a.yaml, env_file: sub.env}]",
	} {
		dir := tree{"compose.yaml": file, "sub/a.yaml": "include: [nested.yaml]", huge: ""}.write(t, t.TempDir())
		must(t, os.Truncate(filepath.Join(dir, huge), maxFileSize+1))
		if _, err := importFile(t, Find(dir)); err == nil || !strings.Contains(err.Error(), huge+": the document has 4194305 bytes") {
			t.Errorf("import with a huge %s = %v, want a refusal of its size", huge, err)
		}
	}
}

func FuzzParseYAML(f *testing.F) {
	for file := range refused {
		f.Add([]byte(file))
	}
	f.Add([]byte("a: &a {environment: {b: 2024-03-05, c: }}\nd: {labels: *a}\n"))
	f.Add([]byte("environment: &a {<<: [*a, *a]}\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		documents, _ := parseYAML(text)
		p := newProject(localFiles{}, "/")
		p.variables.structural = map[string]bool{}
		for _, document := range documents {
			if document.Kind != yaml.MappingNode || p.expandedSize(document) > maxProjectSize {
				return
			}
			if flat := p.rewrite(document, field{}); p.budget.err == nil && flat.Kind != yaml.MappingNode {
				t.Errorf("kind after rewriting = %v, want a mapping", flat.Kind)
			}
		}
		p.scanImportedFile("compose.yaml", documents)
	})
}
