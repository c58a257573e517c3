package compile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

type files map[string]string

func (f files) withFile(name, text string) files {
	f = maps.Clone(f)
	f[name] = text
	return f
}

func (f files) archiveEntries() (all []archive.Entry) {
	for name, text := range f {
		all = append(all, archive.Text(name, text))
	}
	return all
}

func mustPlan(t *testing.T, language string, f files, o Options) *Job {
	t.Helper()
	j, err := PlanWith(language, f.archiveEntries(), o, SandboxPlace())
	if err != nil {
		t.Fatal(err)
	}
	return j
}

var (
	goProgram  = files{"go.mod": "module example.org/m\n", "main.go": "package main\nfunc main() { answer() }\n"}
	cgoProgram = goProgram.withFile("c.go", "package main\nimport \"C\"\nfunc answer() {}\n")
	nodeApp    = files{"package.json": `{"dependencies": {"words": "1"}}`, "index.js": ""}
	pythonApp  = files{"pyproject.toml": "[project]\ndependencies = ['words']\n", "__main__.py": ""}
)

func TestPlanRefuses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		language string
		files    files
		options  Options
		want     string // expected substring of the error message or its remedy
	}{
		"cgo is off":                 {Go, cgoProgram, Options{}, `"cgo": true`},
		"import not in go.sum":       {Go, goProgram.withFile("b.go", "package main\nimport _ \"example.org/words\"\n"), Options{}, "imports example.org/words"},
		"no main package":            {Go, files{"go.mod": "module m\n", "cmd/x/x.go": "package main\n"}, Options{}, "./cmd/x"},
		"missing runtime file":       {Go, goProgram, Options{Files: []string{"pages"}}, `"pages" matches no file`},
		"workspace replacement":      {Go, files{"go.work": "use ./a\nreplace x.org/y => /srv\n", "a/go.mod": "module a\n"}, Options{Dir: "a"}, "by /srv"},
		"cgo for Node":               {Node, nodeApp, Options{CGO: true}, "only to Go"},
		"bun":                        {Node, nodeApp.withFile("bun.lockb", ""), Options{}, "uses bun"},
		"stale npm lock":             {Node, nodeApp.withFile("package-lock.json", `{"lockfileVersion": 3}`), Options{}, "lacks words"},
		"stale pnpm lock":            {Node, nodeApp.withFile(pnpmLock, "lockfileVersion: '9.0'\n"), Options{}, "lacks words"},
		"unlocked without a network": {Node, nodeApp, Options{Hermetic: true}, `"network": "none"`},
		"package outside":            {Node, files{"package.json": `{"dependencies": {"a": "file:../a"}}`}, Options{}, `"inputs"`},
		"malformed package.json":     {Node, files{"package.json": "{\n,}"}, Options{}, "line 2"},
		"stale requirements":         {Python, pythonApp.withFile(requirements, "a==1 --hash=sha256:00\n"), Options{}, "lacks words"},
		"stale poetry.lock":          {Python, pythonApp.withFile(poetryLock, ""), Options{}, "lacks words"},
		"missing include":            {Python, files{requirements: "-r base.txt\n"}, Options{}, "base.txt"},
		"undeclared server":          {Python, files{procfile: "web: gunicorn app:app"}, Options{Container: true}, "needs gunicorn"},
		"Pipfile":                    {Python, files{"Pipfile": ""}, Options{}, "pipenv requirements"},
		"option in a marker": {
			Python,
			pythonApp.withFile(poetryLock, "[[package]]\nname='words'\nversion='1'\ngroups=['main']\nmarkers='a --no-binary x'\n"), Options{}, "invalid",
		},
		"no Cargo.lock without a network": {Rust, files{"Cargo.toml": "[package]\nname='a'\n", "src/main.rs": ""}, Options{Hermetic: true}, "Cargo.lock"},
		"library crate":                   {Rust, files{"Cargo.toml": "[package]\nname='a'\n", "src/lib.rs": ""}, Options{}, "no program"},
		"crate outside": {
			Rust,
			files{"Cargo.toml": "[package]\nname='a'\n[dependencies]\nb={path='../b'}\n", "src/main.rs": ""}, Options{}, `"inputs"`,
		},
	} {
		_, err := PlanWith(c.language, c.files.archiveEntries(), c.options, SandboxPlace())
		var failure *fault.Error
		if !errors.As(err, &failure) || !strings.Contains(failure.Error()+failure.Remedy, c.want) {
			t.Errorf("%s: error = %v, want one with %q", name, err, c.want)
		}
	}
}

func TestPlanIgnoresGoFilesThatAreNotCompiled(t *testing.T) {
	t.Parallel()
	const foreign = "package main\nimport _ \"example.org/absent\"\n"
	for _, f := range []files{
		cgoProgram.withFile("pure.go", "//go:build !cgo\n\npackage main\nfunc answer() {}\n"),
		goProgram.withFile("a_windows.go", foreign).withFile("a_test.go", foreign).
			withFile("gen.go", "//go:build ignore\n\n"+foreign).withFile("other/a.go", foreign),
		goProgram.withFile("go.work", "use ../absent\n").withFile("go.mod", "module example.org/m\nfuture directive\n"),
	} {
		if j := mustPlan(t, Go, f, Options{}); j.Warnings != nil || j.NeedsSandbox != nil || !slices.Contains(j.Steps[0].Env, "GOWORK=off") {
			t.Errorf("%v: job = %+v, want a plain one", f, j)
		}
	}
}

func TestDeclaredDependenciesAreInstalledInTheSandboxOnly(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		language string
		files    files
		command  string
		warns    bool
	}{
		"no lock":              {Node, nodeApp, "npm install", true},
		"partial node_modules": {Node, nodeApp.withFile("node_modules/other/index.js", ""), "npm install", true},
		"workspaces":           {Node, files{"package.json": `{"workspaces": ["a"]}`}, "npm install", true},
		"npm 6":                {Node, nodeApp.withFile("package-lock.json", `{"lockfileVersion": 1, "dependencies": {"words": {}}}`), "npm ci", true},
		"pnpm 8":               {Node, nodeApp.withFile(pnpmLock, "lockfileVersion: '6.0'\nwords"), "pnpm@8", false},
		"pinned pnpm": {
			Node, files{"package.json": `{"packageManager": "pnpm@10.1.0+sha512.ab", "dependencies": {"a": "1"}}`, pnpmLock: "a"},
			"pnpm@10.1.0]", false,
		},
		"Yarn 1":                {Node, nodeApp.withFile(yarnLock, "words@1:"), "--frozen-lockfile", false},
		"Yarn 3":                {Node, nodeApp.withFile(yarnLock, "__metadata:\r\n  version: 6\r\nwords"), "cli-dist@3", false},
		"plain requirements":    {Python, files{requirements: "words==1\n"}, "-r requirements.txt", true},
		"UTF-16 requirements":   {Python, files{requirements: "\xff\xfea\x00\n\x00"}, "-r requirements.txt", true},
		"empty requirements":    {Python, pythonApp.withFile(requirements, "# none\n"), "-- words", true},
		"Poetry without a lock": {Python, files{"pyproject.toml": "[tool.poetry.dependencies]\nwords = '^1'\n"}, "wheels .]", true},
		"setup.py":              {Python, files{"setup.py": "setup(install_requires=['words'])"}, "wheels .]", true},
	} {
		if j := mustPlan(t, c.language, c.files, Options{}); j.NeedsSandbox == nil || j.Steps != nil {
			t.Errorf("%s: has %d steps outside the sandbox, need = %v", name, len(j.Steps), j.NeedsSandbox)
		}
		j := mustPlan(t, c.language, c.files, Options{Sandbox: true})
		if steps := fmt.Sprint(j.Steps); !strings.Contains(steps, c.command) || (j.Warnings != nil) != c.warns {
			t.Errorf("%s: steps = %s, warnings = %q; want %q, warning: %t", name, steps, j.Warnings, c.command, c.warns)
		}
	}
}

func TestNodeBundleWithoutItsDependenciesFails(t *testing.T) {
	t.Parallel()
	locked := nodeApp.withFile("package-lock.json",
		`{"lockfileVersion": 3, "packages": {"node_modules/words": {"integrity": "sha512-AA==", "hasInstallScript": true}}}`)
	j := mustPlan(t, Node, locked, Options{Container: true})
	if j.NeedsSandbox != nil || !strings.Contains(fmt.Sprint(j.Warnings), "skipped the install scripts of words") {
		t.Errorf("need = %v, warnings = %q; want only a warning", j.NeedsSandbox, j.Warnings)
	}
	addon := locked.withFile("node_modules/words/package.json", "{}").withFile("node_modules/words/binding.gyp", "")
	for want, installed := range map[string]files{"missing from node_modules": locked, "was not compiled": addon} {
		if _, err := j.Finish(installed.archiveEntries()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestStartCommand(t *testing.T) {
	t.Parallel()
	script := files{"package.json": `{"main": "index.js", "scripts": {"start": "node serve.js"}}`, "serve.js": ""}
	scripts := func(text string) files { return script.withFile("package.json", `{"scripts": {`+text+`}}`) }
	for name, c := range map[string]struct {
		language string
		files    files
		ownBase  bool
		want     string // expected entrypoint, joined by "|"; empty if no start command should be found
	}{
		"scripts.start":               {Node, script.withFile("index.js", ""), false, "node|serve.js"},
		"named base, scripts.start":   {Node, script.withFile("index.js", ""), true, "node|serve.js"},
		"named base, arguments":       {Node, scripts(`"start": "node index.js --safe"`).withFile("index.js", ""), true, "node|index.js|--safe"},
		"named base, other program":   {Node, script.withFile("index.js", "").withFile(procfile, "web: next start"), true, "next|start"},
		"named base, only main":       {Node, scripts("").withFile("index.js", ""), true, "node|/app/index.js"},
		"named base, main is missing": {Node, script, true, "node|serve.js"},
		"Procfile calls a script":     {Node, script.withFile(procfile, "\ufeffworker: x\r\nweb: yarn start\r\n"), false, "node|serve.js"},
		"variables":                   {Node, scripts(`"start": "A=1 node serve.js $PORT"`), false, `/bin/sh|-c|A=1 exec node serve.js $PORT "$@"|sh`},
		"prestart": {
			Node, scripts(`"prestart": "pnpm run db", "db": "x", "start": "node serve"`),
			false, `/bin/sh|-c|npm run db -- && exec node serve "$@"|sh`,
		},
		"variables before pnpm":        {Node, scripts(`"start": "A=1 pnpm serve", "serve": "x"`), false, `/bin/sh|-c|A=1 exec npm run serve -- "$@"|sh`},
		"npm's default":                {Node, files{"package.json": "{}", "server.js": ""}, false, "node|/app/server.js"},
		"missing script file":          {Node, scripts(`"start": "node absent.js"`), false, ""},
		"missing main":                 {Node, files{"package.json": `{"main": "absent.js"}`}, true, ""},
		"Python Procfile":              {Python, files{procfile: "web: uv run python -m app", mainFile: ""}, false, "python|-m|app"},
		"named base, Python Procfile":  {Python, files{procfile: "web: gunicorn app:app", mainFile: ""}, true, "gunicorn|app:app"},
		"named base, only __main__.py": {Python, files{mainFile: ""}, true, "python3|/app"},
		"app.py":                       {Python, files{"app.py": ""}, true, "python3|app.py"},
		"missing Python file":          {Python, files{procfile: "web: python absent.py"}, false, ""},
	} {
		j := mustPlan(t, c.language, c.files, Options{Container: true, OwnBase: c.ownBase})
		p, err := j.Finish(j.Source)
		if got := strings.Join(p.Entrypoint, "|"); err != nil || got != c.want || (j.Unclear != "") != (c.want == "") {
			t.Errorf("%s: starts %q (%s, %v), want %q", name, got, j.Unclear, err, c.want)
		}
	}
}

func TestDockerfileLimitsNetworkAndSecretsToFetching(t *testing.T) {
	t.Parallel()
	at := SandboxPlace()
	at.Private = `forge.example/$team/"*`
	o := Options{Sandbox: true, Secrets: []string{"netrc", "forge-token"}}
	j, err := PlanWith(Go, goProgram.archiveEntries(), o, at)
	if err != nil {
		t.Fatal(err)
	}
	text, err := j.Dockerfile(Go, "golang", o.Secrets)
	if err != nil {
		t.Fatal(err)
	}
	fetch, build, _ := cutLast(string(text), "\nRUN ")
	for _, want := range []string{`GOPRIVATE="forge.example/\$team/\"*"`, "id=netrc,target=/mesh/home/.netrc", "id=forge-token,env=FORGE_TOKEN"} {
		if !strings.Contains(fetch, want) {
			t.Errorf("the fetch step lacks %s:\n%s", want, fetch)
		}
	}
	if !strings.HasPrefix(build, "--network=none") || strings.Contains(build, "secret") {
		t.Errorf("the compile step has a network or secrets: %s", build)
	}
	if !strings.Contains(build, "target=/cache/build,from=seed,source=/cache/build") {
		t.Errorf("the compile step does not start with the image's build cache: %s", build)
	}
}

func FuzzPlan(f *testing.F) {
	for _, seed := range []string{
		uvFixture, poetry1Fixture, "web: A=1 npm start && x",
		"-r requirements.txt\na==1 \\\n --hash=sha256:00", "module m\nreplace a => ./b\n", `{"scripts": {"start": "npm start"}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, c := range []struct {
			language string
			base     files
			names    []string
		}{
			{Go, cgoProgram, []string{"go.mod", "go.work", "main.go"}},
			{Node, nodeApp, []string{"package.json", "package-lock.json", yarnLock, procfile}},
			{Python, pythonApp, []string{"pyproject.toml", requirements, uvLock, poetryLock, procfile}},
			{Rust, files{"src/main.rs": ""}, []string{"Cargo.toml"}},
		} {
			for _, name := range c.names {
				j, err := PlanWith(c.language, c.base.withFile(name, text).archiveEntries(), Options{Container: true}, SandboxPlace())
				if err != nil || j.NeedsSandbox != nil {
					continue
				}
				if generated, _ := newSourceFiles(j.Source).read(generatedDirectory + "/hashed.txt"); checkRequirementsPinned(generated) != nil {
					t.Errorf("%s became requirements that are not locked: %q", name, generated)
				}
			}
		}
	})
}

func TestStartCommandKeepsItsDevelopmentPackages(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"node index.js":                                 "--omit=dev",
		"node node_modules/.bin/next start":             "--omit=dev",
		"node ./node_modules/.bin/vite preview":         "--include=dev",
		"node node_modules/vite/bin/vite.js":            "--include=dev",
		"node --import=@swc-node/register/esm index.js": "--include=dev",
	} {
		project := nodeApp.withFile("package.json", `{"dependencies": {"next": "1"},
			"devDependencies": {"vite": "1", "@swc-node/register": "1"}, "scripts": {"start": "`+command+`"}}`)
		if got := mustPlan(t, Node, project, Options{Container: true, Sandbox: true}).Steps[0].Args; !slices.Contains(got, want) {
			t.Errorf("%s: installs with %q, want %s", command, got, want)
		}
	}
}

func TestWorkspaceMemberIsBuiltAfterItsDependencies(t *testing.T) {
	t.Parallel()
	j := mustPlan(t, Node, files{
		"package.json":       `{"workspaces": ["*"], "scripts": {"build": "all"}}`,
		"app/package.json":   `{"name": "app", "scripts": {"build": "a"}, "dependencies": {"ui": "*"}}`,
		"ui/package.json":    `{"name": "ui", "scripts": {"build": "b"}, "devDependencies": {"app": "*"}}`,
		"other/package.json": `{"name": "other", "scripts": {"build": "c"}}`,
	}, Options{Package: "app", Sandbox: true, Args: map[string]string{"VITE_A": "1"}})
	var built []string
	for _, s := range j.Steps {
		if slices.Contains(s.Env, "VITE_A=1") {
			built = append(built, s.Dir)
		}
	}
	if want := []string{"ui", "app"}; !slices.Equal(built, want) || j.Steps[0].Dir != "." {
		t.Errorf("installs in %q and builds %q, want the root and %q", j.Steps[0].Dir, built, want)
	}
}

func TestBundleRetainsTheToolsOfItsJobs(t *testing.T) {
	t.Parallel()
	project := files{"package.json": `{"scripts": {"build": "a", "start": "node a.js"}, "devDependencies": {"prisma": "6"}}`}
	for command, want := range map[string]bool{"node worker.js": true, "prisma migrate deploy": false} {
		j := mustPlan(t, Node, project, Options{Container: true, Sandbox: true, Entrypoints: []string{"", command}})
		if got := slices.Contains(j.Steps[len(j.Steps)-1].Args, "prune"); got != want {
			t.Errorf("%s: prunes = %t, want %t", command, got, want)
		}
	}
}
