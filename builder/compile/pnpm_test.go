package compile

import (
	"slices"
	"strings"
	"testing"
)

const twoDocumentLock = `---
lockfileVersion: '9.0'

importers:

  .:
    packageManagerDependencies:
      pnpm:
        specifier: ^12.0.0
        version: 12.3.1

---
lockfileVersion: '9.0'
words
`

func pnpmProject(version string) files {
	return files{"package.json": `{"dependencies": {"words": "1"}, "devEngines": {"packageManager": {"name": "pnpm", "version": "` + version + `"}}}`}
}

func TestPnpmVersionFollowsTheProject(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"exact, without a lock file": {pnpmProject("12.31.0"), "pnpm@12.31.0"},
		"locked range":               {pnpmProject("^12.0.0").withFile(pnpmLock, twoDocumentLock), "pnpm@12.3.1"},
		"locked with CRLF":           {pnpmProject("^12.0.0").withFile(pnpmLock, strings.ReplaceAll(twoDocumentLock, "\n", "\r\n")), "pnpm@12.3.1"},
		"unlocked range":             {pnpmProject("^11.1.0").withFile(pnpmLock, "words"), "pnpm@^11.1.0"},
		"only two documents":         {nodeApp.withFile(pnpmLock, "---\na: b\n---\nwords"), "pnpm@12"},
		"address":                    {pnpmProject("git+https://example.org/a").withFile(pnpmLock, "words"), "pnpm@9"},
	} {
		t.Run(name, func(t *testing.T) {
			args := mustPlan(t, Node, c.files, Options{Sandbox: true}).Steps[0].Args
			if got := args[len(args)-1]; got != c.want {
				t.Errorf("installs %q, want %q", got, c.want)
			}
		})
	}
}

func TestPnpmGetsItsSettingsInBothForms(t *testing.T) {
	t.Parallel()
	at := SandboxPlace()
	at.Proxy = "https://mirror.test"
	j, err := PlanWith(Node, pnpmProject("12.0.0").archiveEntries(), Options{Sandbox: true}, at)
	if err != nil {
		t.Fatal(err)
	}
	install := j.Steps[1]
	for _, setting := range []string{"registry=https://mirror.test", "store_dir=/cache/npm/pnpm"} {
		if !slices.Contains(install.Env, "npm_config_"+setting) || !slices.Contains(install.Env, "pnpm_config_"+setting) {
			t.Errorf("environment = %q, want %s with both prefixes", install.Env, setting)
		}
	}
	if !slices.Contains(install.Args, "--config.production=false") {
		t.Errorf("arguments = %q, want --config.production=false", install.Args)
	}
}

func TestNPMCanRunTheScriptsOfAPnpmProject(t *testing.T) {
	t.Parallel()
	project := files{"index.js": "", "package.json": `{"exports": {"node": "./b.js", "default": "./a.js"}, "scripts": {"start": "pnpm db && node ."},
		"devEngines": {"packageManager": {"name": "pnpm"}, "runtime": {"name": "node"}}}`}
	j := mustPlan(t, Node, project, Options{Container: true})
	product, err := j.Finish(project.archiveEntries())
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"devEngines":{"runtime":{"name":"node"}},"exports":{"node":"./b.js","default":"./a.js"},"scripts":{"start":"pnpmdb&&node."}}`
	for name, tree := range map[string]sourceFiles{"build": newSourceFiles(j.Source), "image": newSourceFiles(product.Entries).subtree(AppDirectory)} {
		text, err := tree.read("package.json")
		if got := strings.Join(strings.Fields(string(text)), ""); err != nil || got != want {
			t.Errorf("package.json of the %s = %s, %v, want %s", name, got, err, want)
		}
	}
}
