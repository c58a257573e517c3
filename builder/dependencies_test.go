package builder_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// repeated is in the log of a build that has installed its packages twice.
const repeated = "runs again with it"

// assertEditPrints builds the project with the first word of want, and runs it.
func (p *editedProject) assertEditPrints(want string) schema.Result {
	p.t.Helper()
	p.edit(strings.Fields(want)[0])
	result := p.mustBuild(p.job())
	if got := p.runImage("modules/m/server@" + serverImage(result)); got != want {
		p.t.Errorf("output = %q, want %q\n%s", got, want, result.Log)
	}
	return result
}

func TestLongEditReusesTheInstalledPackages(t *testing.T) {
	t.Parallel()
	for name, write := range projectKinds {
		t.Run(name, func(t *testing.T) {
			p := launchProject(t, 1, write)
			p.edit("one")
			p.newLayers(p.mustBuild(p.job()))
			if p.packages.requests.Swap(0) == 0 {
				t.Error("the first build downloaded nothing")
			}
			result := p.assertEditPrints("two installed")
			p.assertReusedPackages(result)
			for _, output := range []string{"added 1 package", "rebuilt dependencies", "Successfully installed", "Bundle complete"} {
				if strings.Contains(result.Log, output) {
					t.Errorf("the log has %q, want no installation:\n%s", output, result.Log)
				}
			}
		})
	}
}

func TestLongNodePackagesFollowTheSourceThatTheyRead(t *testing.T) {
	t.Parallel()
	p := launchProject(t, 1, projectKinds["node"])
	for name, c := range map[string]struct {
		scripts, install string
		isRepeated       bool
	}{
		"package":     {install: "cp ../../word.js index.js", isRepeated: true},
		"postinstall": {scripts: `"postinstall": "cp word.js node_modules/lib0/index.js"`},
		"build":       {scripts: `"build": "rm -r node_modules/lib0; mkdir node_modules/lib0; ln word.js node_modules/lib0/index.js"`},
	} {
		t.Run(name, func(t *testing.T) {
			p.t = t
			p.lockNodePackages(c.scripts, c.install)
			for _, word := range []string{"one", "two"} {
				p.repo.Write("word.js", `module.exports = "`+word+`"`)
				if log := p.assertEditPrints(name + " " + word).Log; strings.Contains(log, repeated) != c.isRepeated {
					t.Errorf("installed twice = %t, want %t:\n%s", !c.isRepeated, c.isRepeated, log)
				}
			}
		})
	}
	t.Run("failed build script", func(t *testing.T) {
		p.t = t
		p.lockNodePackages(`"build": "false"`, "")
		p.edit("broken")
		if log := p.mustFail(p.job(), schema.OutcomeFailed, builder.ReasonCompile).Log; strings.Contains(log, repeated) {
			t.Errorf("the build was repeated:\n%s", log)
		}
	})
}

func TestLongBundleHasItsPackagesWithoutTheCacheAndAsAnArchive(t *testing.T) {
	t.Parallel()
	p := launchProject(t, 1, projectKinds["python"])
	p.edit("one")
	first := p.mustBuild(p.job())
	noError(t, p.DeleteCache(t.Context()))
	if got, want := serverImage(p.mustBuild(p.job())), serverImage(first); got != want {
		t.Errorf("image without the cache = %s, want %s", got, want)
	}
	p.repo.Write("module.json", `{"name": "m", "artifacts": {"server": {"kind": "bundle", "path": "."}}, "resources": [
		{"id": "server", "type": "container", "artifact": "server"}, {"id": "files", "type": "archive", "artifact": "server", "path": "/srv/m"}]}`)
	if size := p.assertEditPrints("two installed").Manifest.Artifacts["server"].Size; size < packageSize {
		t.Errorf("archive = %d bytes, want at least the package's %d", size, packageSize)
	}
}

// This test downloads pnpm and Yarn from the public npm registry.
func TestLongWorkspaceIsInstalledBeforeItsSource(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t).withToolchainImage(compile.Node).withNetworkedBuildKit(testenv.BuildKit(t))
	app := func(spec string) projectFiles {
		return projectFiles{
			"package.json": `{"private": true, "workspaces": ["words", "tool"], "scripts": {"build": "node -p 'require(\"tool\")' >built"},
				"dependencies": {"words": "` + spec + `"}, "devDependencies": {"tool": "` + spec + `"}}`,
			"words/package.json": `{"name": "words", "version": "1.0.0"}`, "words/index.js": `module.exports = "hello"`,
			"tool/package.json": `{"name": "tool", "version": "1.0.0"}`, "tool/index.js": `module.exports = "built"`,
			"index.js": `console.log(require("words"), require("fs").readFileSync("built", "utf8").trim())`,
		}
	}
	for tool, p := range map[string]projectFiles{
		"npm":  app("1.0.0"),
		"yarn": app("1.0.0").withFiles(projectFiles{"yarn.lock": "# yarn lockfile v1\n"}),
		"pnpm": app("workspace:*").withFiles(projectFiles{
			"pnpm-workspace.yaml": "packages: [words, tool]\n",
			"pnpm-lock.yaml": `{lockfileVersion: "9.0", importers: {words: {}, tool: {}, .: {` +
				`dependencies: {words: {specifier: "workspace:*", version: "link:words"}}, ` +
				`devDependencies: {tool: {specifier: "workspace:*", version: "link:tool"}}}}}`,
		}),
	} {
		t.Run(tool, func(t *testing.T) {
			r.t = t
			log := r.buildAndCheckOutput(p.commitAsBuildJob(t, ""), "hello built").Log
			if !strings.Contains(log, "COPY --parents") || strings.Contains(log, repeated) {
				t.Errorf("want one installation, from the manifests:\n%s", log)
			}
		})
	}
}

func TestLongGemfileWithALocalGemBuilds(t *testing.T) {
	t.Parallel()
	launchProject(t, 0, func(p *editedProject) {
		p.writeRuby()
		p.repo.Write("Gemfile", "gem 'lib0', path: 'own'\n")
		p.repo.Remove("Gemfile.lock")
		p.repo.Write("own/lib0.gemspec", `Gem::Specification.new("lib0", "1.0") { |s| s.summary = "a"; s.authors = ["a"] }`)
		p.repo.Write("own/lib/lib0.rb", "WORD = 'local'\n")
	}).assertEditPrints("one local")
}
