package inspect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

const flaskApp = "from flask import Flask\napp = Flask(__name__)\n"

// variantProjects holds projects whose files all affect the plan. Those in fixed are not varied.
var variantProjects = map[string]struct{ varied, fixed files }{
	"pip": {
		files{"requirements.txt": "Flask==3.1\nFlask-Migrate\npsycopg2\ngunicorn\n", "runtime.txt": "python-3.11\n", "app.py": flaskApp},
		files{"migrations/env.py": ""},
	},
	"Procfile":  {files{"Procfile": "web: node s.js $PORT\nworker: node s.js a\nrelease: node s.js b\n"}, files{"package.json": "{}", "s.js": ""}},
	"pyproject": {files{"pyproject.toml": "[project]\ndependencies = ['flask']\n", ".python-version": "3.12\n"}, files{"app.py": flaskApp}},
	"Node": {files{
		"package.json": "{\n\"scripts\": {\"start\": \"node s.js --port 81\"}}\n", ".nvmrc": "# pinned\n20\n", ".env": "A=1\nB=2\n",
		".env.example": "SESSION_SECRET=\nMAIL=\n", "app.json": "{\n\"addons\": [\"heroku-redis\"]}\n",
	}, files{"s.js": ""}},
	"Dockerfile": {files{"Dockerfile": "FROM a\nEXPOSE 81\n", "fly.toml": "[env]\nA = '1'\n"}, nil},
	"Compose":    {files{"compose.yaml": "services:\n  web:\n    image: a:1\n    ports: ['80:80']\n"}, nil},
	"Go":         {files{"go.mod": "module a\n\ngo 1.22\n"}, files{"main.go": "package main\n"}},
	"Rust": {
		files{"Cargo.toml": "[package]\nname = 'a'\nversion = '1.0.0'\n", "rust-toolchain.toml": "[toolchain]\nchannel = '1.90'\n"},
		files{"src/main.rs": "", "Cargo.lock": "version = 3\n"},
	},
	"Ruby": {files{"Gemfile": "gem 'rails'\ngem 'puma'\n", ".tool-versions": "nodejs 20\nruby 3.3\n"}, nil},
	"PHP": {files{
		"composer.json": "{\n\"require\": {\"ext-intl\": \"*\"}}\n", "composer.lock": "{\n\"packages\": [{\"require\": {\"php\": \"<8.4\"}}]}\n",
		"mise.toml": "[tools]\nphp = '8.2'\n",
	}, files{"index.php": ""}},
	"Hugo":   {files{"netlify.toml": "[build.environment]\nHUGO_VERSION = '0.150.1'\n"}, files{"hugo.toml": ""}},
	"Maven":  {files{"pom.xml": "<project>\n<groupId>org.springframework.boot</groupId></project>\n"}, files{"Dockerfile": "FROM a\n"}},
	"module": {files{"module.json": "{\n\"name\": \"shop\"}\n"}, nil},
}

func encodeUTF16(order unicode.Endianness, mark unicode.BOMPolicy, text string) string {
	encoded, _ := unicode.UTF16(order, mark).NewEncoder().String(text)
	return encoded
}

func TestFileVariantsGiveTheSamePlanOrNameTheCause(t *testing.T) {
	t.Parallel()
	for kind, c := range variantProjects {
		planWith := func(t *testing.T, removed, name, text string) string {
			all := maps.Clone(c.varied)
			maps.Copy(all, c.fixed)
			delete(all, removed)
			all[name] = text
			return planOrRefusal(t, writeProject(t, all))
		}
		for file, text := range c.varied {
			want := planWith(t, file, file, text)
			if strings.HasPrefix(want, "refused") || want == planWith(t, file, "unrelated", "") {
				t.Errorf("%s: plan = %s, want one that depends on %s", kind, want, file)
			}
			crlf := strings.ReplaceAll(text, "\n", "\r\n")
			for name, v := range map[string]struct{ file, text, cause string }{
				"UTF-16LE":        {file, encodeUTF16(unicode.LittleEndian, unicode.UseBOM, crlf), file + " is UTF-16"},
				"UTF-16BE":        {file, encodeUTF16(unicode.BigEndian, unicode.UseBOM, text), file + " is UTF-16"},
				"unmarked UTF-16": {file, encodeUTF16(unicode.LittleEndian, unicode.IgnoreBOM, text), "is UTF-16"},
				"byte order mark": {file, "\ufeff" + text, want},
				"CRLF":            {file, crlf, want},
				"CR":              {file, strings.ReplaceAll(text, "\n", "\r"), file + " is UTF-16 or has CR line ends"},
				"letter case":     {strings.ToUpper(file), text, "rename it to " + file},
				"added extension": {file + ".txt", text, "rename it to " + file},
			} {
				t.Run(kind+"/"+file+"/"+name, func(t *testing.T) {
					if got := planWith(t, file, v.file, v.text); got != want && !strings.Contains(got, v.cause) {
						t.Errorf("plan = %s\nwant %s\nor %q", got, want, v.cause)
					}
				})
			}
		}
	}
}

// planOrRefusal returns the plan for a directory and its .env, followed by the module as a build sees it.
func planOrRefusal(t *testing.T, dir string) string {
	t.Helper()
	variables, _ := composefile.ReadEnvFile(filepath.Join(dir, ".env"))
	o := project.Options{Variables: variables, Rules: inspect.Rules{}, Dir: dir}
	p, err := project.ProposeDirectory(t.Context(), o, "shop")
	if refusal, ok := errors.AsType[*schema.LaunchError](err); ok {
		return fmt.Sprint("refused: ", err, refusal.Hints)
	}
	if err != nil {
		return "refused: " + err.Error()
	}
	for name, text := range p.Files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, _ := json.Marshal([]any{p, withDeclarations(t, dir, p.Module)})
	return string(text)
}
