package compile

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
)

func TestInstallRunsBeforeTheSourceUnlessItNeedsIt(t *testing.T) {
	t.Parallel()
	pkg := func(fields string) files {
		return files{"package.json": `{"dependencies": {"a": "1"}` + fields + `}`, "index.js": "", "lib/package.json": "{}"}
	}
	pip := func(text string) files {
		return files{"requirements.txt": text, "main.py": "", "base.txt": "a\n", "lib/setup.py": "", "robots.txt": ""}
	}
	const postinstall, workspace, none = `, "scripts": {"postinstall": "node index.js"}`, `, "workspaces": ["lib"]`, "0 []"
	for name, c := range map[string]struct {
		language string
		files    files
		want     string // the number of steps, and their inputs
	}{
		"npm":                    {Node, pkg("").withFile(".npmrc", ""), "2 [.npmrc package.json]"},
		"git hooks":              {Node, pkg(`, "scripts": {"prepare": "husky"}`), "2 [package.json]"},
		"own install script":     {Node, pkg(postinstall), "1 [package.json]"},
		"Prisma":                 {Node, pkg("").withFile("prisma/schema.prisma", ""), "1 [package.json]"},
		"local package":          {Node, pkg(`, "devDependencies": {"b": "file:lib"}`), none},
		"local path":             {Node, pkg(`, "devDependencies": {"b": "./lib"}`), none},
		"local override":         {Node, pkg(`, "overrides": {"b": "file:lib"}`), none},
		"committed node_modules": {Node, pkg("").withFile("node_modules/b/index.js", ""), none},
		"workspace":              {Node, pkg(workspace), "2 [lib/package.json package.json]"},
		"member with a program":  {Node, pkg(workspace).withFile("lib/package.json", `{"bin": "x.js"}`), none},
		"name with a wildcard":   {Node, pkg("").withFile("[a].patch", ""), none},
		"pnpm with a patch":      {Node, pkg("").withFile(pnpmLock, "a").withFile("patches/a.patch", ""), "2 [package.json patches pnpm-lock.yaml]"},
		"Yarn with a script":     {Node, pkg(postinstall).withFile(yarnLock, "a"), "1 []"},
		"pip":                    {Python, pip("a\n"), "2 [.mesh-build requirements.txt]"},
		"pip with hashes":        {Python, pip("a==1 --hash=sha256:00\n"), "2 [.mesh-build requirements.txt]"},
		"included file":          {Python, pip("-r base.txt\n"), "2 [.mesh-build base.txt requirements.txt]"},
		"committed wheels":       {Python, pip("a\n").withFile("wheels/a.whl", ""), "2 [.mesh-build wheels requirements.txt]"},
		"editable package":       {Python, pip("-e ./lib\n"), none},
		"local index":            {Python, pip("--find-links lib\na\n"), none},
		"build backend":          {Python, files{"setup.py": "install_requires", "main.py": ""}, none},
	} {
		t.Run(name, func(t *testing.T) {
			install := mustPlan(t, c.language, c.files, Options{Sandbox: true, Container: true}).Install
			if got := fmt.Sprint(install.Steps, install.Inputs); got != c.want {
				t.Errorf("install = %s, want %s", got, c.want)
			}
		})
	}
	t.Run("linked settings", func(t *testing.T) {
		entries := append(pkg("").archiveEntries(), archive.Entry{Name: ".npmrc", Kind: archive.Link, Target: "lib/npmrc"})
		j, err := PlanWith(Node, entries, Options{Sandbox: true}, SandboxPlace())
		if err != nil {
			t.Fatal(err)
		}
		if j.Install.Steps != 0 {
			t.Errorf("install = %v, want none", j.Install)
		}
	})
}
