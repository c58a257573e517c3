package inspect_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

type files = map[string]string

// writeProject creates the files in a directory "app" of a repository, and returns that directory.
func writeProject(t *testing.T, all files) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "app")
	all["../.git/HEAD"] = ""
	for name, text := range all {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestDraftPassesTheCheck(t *testing.T) {
	t.Parallel()
	const mod, start = "module example.org/app\n", `{"scripts": {"start": "node serve.js"}}`
	const usesWords = "package main\nimport _ \"example.org/words\"\n"
	for name, c := range map[string]struct {
		files files
		want  string // see assertDraft
	}{
		"EXPOSE": {files{"Dockerfile": "FROM a AS build\nEXPOSE 1\nFROM b\nARG P=9130\nEXPOSE 53/udp $P\n"},
			`{"container":53,"protocol":"udp"} {"container":9130} }:9130" !"container":1}`},
		"no EXPOSE":              {files{"Dockerfile": "FROM a\n"}, "!ports !health"},
		"EXPOSE of a web server": {files{"Dockerfile": "FROM a\nEXPOSE 7391\nCMD [\"httpd\"]\n"}, `{"container":7391} "path":"/","port":7391 !tcp --routes`},
		"web server base":        {files{"Dockerfile": "FROM nginx:1\n"}, `{"container":80}`},
		"HEALTHCHECK":            {files{"Dockerfile": "FROM a\nEXPOSE 80-81\nHEALTHCHECK CMD true\n"}, `{"container":81} !health`},
		"Node reads PORT":        {files{"package.json": start, "serve.js": "app.listen(process.env.PORT || 3000)"}, `"PORT":"3000" {"container":3000} health`},
		"Node with a fixed port": {files{"package.json": start, "serve.js": "const port = 4000\napp.listen(port)"}, `{"container":4000} !PORT`},
		"Node on loopback": {files{"Procfile": "web: npm start", "package.json": start,
			"serve.js": `s.listen(process.env.PORT || 9131, "127.0.0.1")`}, `"node" ["host"] 127.0.0.1:9131`},
		"Fastify's default host": {files{"package.json": start, "serve.js": `require("fastify")().listen({ port: 3000 })`}, `["host"] 127.0.0.1:3000`},
		"Fastify with a host": {files{"package.json": start, "serve.js": `require("fastify")().listen({ port: 3000, host: "0.0.0.0" })`},
			`{"container":3000} !networks`},
		"Fastify with nested options": {files{"package.json": start, "serve.js": `require("fastify")().listen({ port: 3000, a: {}, host: "::" })`}, "!networks"},
		"Fastify beside another server": {files{"package.json": start, "a.js": "metrics.listen({ port: 9100 })",
			"serve.js": `require("fastify")().listen({ port: 3000, host: "::" })`}, "!networks"},
		"socket backlog": {files{"Cargo.toml": "[package]\nname='a'\n", "src/main.rs": "let a = ([0, 0, 0, 0], 7878); s.bind(&a); s.listen(1024);"},
			`{"container":7878}`},
		"Tornado": {files{"app.py": "log.bind(a=1)\napp.listen(8888)\n"}, `{"container":8888}`},
		"SQLite through a dialect": {files{"go.mod": mod, "go.sum": "github.com/jinzhu/gorm v1.9.16 h1:a=\n",
			"a.go": "package main\nimport _ \"github.com/jinzhu/gorm/dialects/sqlite\"\n"}, `"cgo":true`},
		"worker": {files{"Procfile": "worker: python work.py", "work.py": ""}, `"python" !ports`},
		"Flask":  {files{"requirements.txt": "flask\ngunicorn\n", "app.py": "app = Flask(__name__)\n"}, `gunicorn app:app "path":"/","port":8080 !node.address`},
		"FastAPI": {files{"pyproject.toml": "[project]\ndependencies=['uvicorn']", "src/shop/api.py": "api = FastAPI()\n"},
			`uvicorn shop.api:api`},
		"Go": {
			files{"go.mod": mod, "package.json": "{}", "pages/a": "", "cmd/a/a.go": "package main\n",
				"cmd/server/s.go": "package main\nfunc main() { open(\"pages/a\"); http.ListenAndServe(\":7000\", nil) }"},
			`"./cmd/server" "files":["pages"] {"container":7000}`,
		},
		"Go with a Procfile": {files{"go.mod": mod, "a.go": "package main\n", "Procfile": "web: bin/app -listen :$PORT"}, `"procfile":{"file":"Procfile"}`},
		"cgo":                {files{"go.mod": mod, "a.go": "package main\nimport \"C\"\n"}, `"cgo":true`},
		"Go workspace": {files{"go.mod": mod, "a.go": usesWords, "../go.work": "use ./app\nuse ./words\n",
			"../words/go.mod": "module example.org/words\n", "../words/w.go": "package words\n"}, `["go.work","words"]`},
		"Rust": {
			files{"Cargo.toml": "[package]\nname='a'\n[dependencies]\nb={path='../b'}\n", "src/main.rs": `TcpListener::bind("0.0.0.0:7878")`, "../b/Cargo.toml": ""},
			`"inputs":["b"] {"container":7878}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			assertDraft(t, c.files, scaffold.Options{}, c.want)
		})
	}
}

// assertDraft checks that the project's draft is valid, and that its JSON, notes and files have the space-separated
// substrings in want. A leading "!" means that the module lacks one.
func assertDraft(t *testing.T, given files, options scaffold.Options, want string) {
	t.Helper()
	dir := writeProject(t, given)
	options.Name = "shop"
	draft, err := project.Draft(t.Context(), inspect.Rules{}, dir, options)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(draft.Module)
	all := string(text) + strings.Join(draft.Notes, "\n")
	for name, content := range draft.Files {
		all += string(content)
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for want := range strings.FieldsSeq(want) {
		if part, absent := strings.CutPrefix(want, "!"); (absent && strings.Contains(string(text), part)) || (!absent && !strings.Contains(all, part)) {
			t.Errorf("draft = %s, want %s", all, want)
		}
	}
	module, err := schema.ParseModule("module.json", text)
	if err != nil {
		t.Fatal(err)
	}
	m, err := plan.Local(dir, module)
	if err != nil || len(m.Check()) > 0 {
		t.Errorf("check: %v %v", err, m.Check())
	}
}

func TestOtherLanguagesNeedADockerfile(t *testing.T) {
	t.Parallel()
	for want, all := range map[string]files{"Ruby": {"Gemfile": "", "package.json": "{}"}, "PHP": {"composer.json": "{}"}, "C": {"src/main.c": ""}} {
		var unsupported *scaffold.UnsupportedError
		_, err := project.Draft(t.Context(), inspect.Rules{}, writeProject(t, all), scaffold.Options{Name: "shop"})
		if !errors.As(err, &unsupported) || unsupported.Language != want {
			t.Errorf("error = %v, want one for %s", err, want)
		}
	}
}

func TestDraftNotesNestedDockerfiles(t *testing.T) {
	t.Parallel()
	draft, err := project.Draft(t.Context(), inspect.Rules{}, writeProject(t, files{"go.mod": "module a\n", "a.go": "package main\n",
		"packaging/alpine/Dockerfile": "", ".devcontainer/Dockerfile": ""}), scaffold.Options{Name: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	if want := "does not use packaging/alpine/Dockerfile;"; !strings.Contains(strings.Join(draft.Notes, "\n"), want) {
		t.Errorf("notes = %q, want %q", draft.Notes, want)
	}
}

func TestDraftSuggestsTheDockerfileThatExposesAPort(t *testing.T) {
	t.Parallel()
	draft, err := project.Draft(t.Context(), inspect.Rules{}, writeProject(t, files{"go.mod": "module a\n", "a.go": "package main\n",
		"packaging/debian/Dockerfile": "FROM a\n", "packaging/server/Dockerfile": "FROM a\nEXPOSE 8080\n"}), scaffold.Options{Name: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	if want := "--app packaging/server/Dockerfile"; !strings.Contains(strings.Join(draft.Notes, "\n"), want) {
		t.Errorf("notes = %q, want %q", draft.Notes, want)
	}
}

func TestDraftNotesIndirectSQLite(t *testing.T) {
	t.Parallel()
	draft, err := project.Draft(t.Context(), inspect.Rules{}, writeProject(t, files{"go.mod": "module a\nrequire github.com/mattn/go-sqlite3 v1.14.15 // indirect\n",
		"a.go": "package main\n"}), scaffold.Options{Name: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	if want := "go.mod requires github.com/mattn/go-sqlite3;"; !strings.Contains(strings.Join(draft.Notes, "\n"), want) {
		t.Errorf("notes = %q, want %q", draft.Notes, want)
	}
}
