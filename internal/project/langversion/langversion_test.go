package langversion

import (
	"strings"
	"testing"
)

func readFrom(files map[string]string) func(string) string {
	return func(name string) string { return files[name] }
}

func TestChooseFollowsTheDeclaration(t *testing.T) {
	t.Parallel()
	engines := func(text string) string { return `{"engines": {"node": "` + text + `"}}` }
	for _, c := range []struct{ language, file, text, want string }{
		{"node", "package.json", "{}", "26"},
		{"node", ".nvmrc", "# pinned\r\nv22.11.0\r\n", "22.11.0"},
		{"node", ".nvmrc", "lts/Iron", "20"},
		{"node", ".nvmrc", "lts/*", "26"},
		{"node", ".nvmrc", "lts/lithium", "26"},
		{"ruby", "Gemfile", "", "4.1"},
		{"ruby", "Gemfile", `ruby "~> 3.1"`, "3.4"},
		{"rust", "rust-toolchain", "stable", "1.101"},
		{"rust", "apps/web/Cargo.toml", "[package]\nrust-version = '1.70'", "1.101"},
		{"rust", "apps/web/Cargo.toml", "[package]\nrust-version = '1.103.1'", "1.103"},
		{"rust", "Cargo.toml", "[package]\nrust-version.workspace = true\n[workspace.package]\nrust-version = '1.104'", "1.104"},
		{"node", ".node-version", "25", "25"},
		{"node", ".tool-versions", "ruby 3.3.1\nnodejs 20.9.0\n", "20.9.0"},
		{"node", "package.json", engines(">= 18"), "26"},
		{"node", "package.json", engines("^20.19.0 || ^22.12.0"), "22"},
		{"node", "package.json", engines(">=18 <22"), "20"},
		{"node", "package.json", engines("16.x - 18.x"), "18"},
		{"node", "package.json", engines("~22.11.0"), "22.11"},
		{"node", "package.json", engines(">=28.1"), "28"},
		{"node", "package.json", engines(">26"), "27"},
		{"node", "package.json", engines(">22 <20"), ""},
		{"python", ".python-version", "3.14\n", "3.14"},
		{"python", "runtime.txt", "python-3.10.2", "3.10.2"},
		{"python", "pyproject.toml", "[project]\n" + `requires-python = ">=3.9,<3.13,!=3.12.*"`, "3.11"},
		{"python", "pyproject.toml", "[project]\n" + `requires-python = "~=3.11.2"`, "3.11"},
		{"python", "pyproject.toml", "[tool.poetry.dependencies]\n" + `python = "^3.9"`, "3.15"},
		{"go", "go.mod", "module a\n\ngo 1.27.0\n", "1.27"},
		{"rust", "rust-toolchain.toml", "[toolchain]\nchannel = '1.90.0'", "1.90.0"},
		{"ruby", "Gemfile", `ruby '>= 3.1', '< 3.4'`, "3.3"},
		{"php", "composer.json", `{"require": {"php": "^7.3|~8.1"}}`, "8.6"},
		{"bun", "package.json", `{"packageManager": "bun@1.2.3"}`, "1.2.3"},
		{"hugo", "netlify.toml", "[context.next.environment]\nHUGO_VERSION = '0.160.0'\n[build.environment]\nHUGO_VERSION = '0.150.1'", "0.150.1"},
		{"node", "mise.toml", "[tools]\nnode = ['20', '18']", "20"},
		{"node", "mise.toml", "[tasks]\nnode = 'node .'\n[tools]\nnode = {version = '22'}", "22"},
		{"node", "package.json", `{"devEngines": {"runtime": {"name": "node", "version": "^20"}}}`, "20"},
		{"node", "package.json", `{"devEngines": {"runtime": [{"name": "bun", "version": "1"}, {"name": "node", "version": "22"}]}}`, "22"},
		{"node", ".nvmrc", "\xff\xfe2\x000\x00\r\x00\n\x00", "20"},
		{"python", "pyproject.toml", "[tool.hatch.envs.lint]\npython = '3.8'", "3.15"},
		{"python", "Pipfile", "[requires]\npython_version = '3.11'", "3.11"},
		{"go", "go.work", "go 1.27.0\n\nuse ./a\n", "1.27"},
		{"rust", "rust-toolchain", "1.88\n", "1.88"},
		{"ruby", "Gemfile", `ruby "~> 2.5"`, "2.7"},
		{"php", "composer.json", `{"require": {"php": "^7.2.5"}}`, "7.4"},
		{"php", "apps/web/composer.lock", `{"packages": [{"require": {"php": ">=8"}}, {"require": {"php": "8.1 - 8.3"}}]}`, "8.3"},
		{"php", "apps/web/composer.lock", `{"packages": [{"require": {"php": "^7"}}], "platform-overrides": {"php": "7.4"}}`, "8.6"},
		{"php", "apps/web/composer.lock", `{"packages-dev": [{"require": {"php": "^7"}}]}`, "8.6"},
	} {
		t.Run(c.file+" "+c.want, func(t *testing.T) {
			declared, err := Read(c.language, "apps/web", readFrom(map[string]string{c.file: c.text}))
			if got := declared.Choose(Default(c.language)); err != nil || got != c.want {
				t.Errorf("%s with %q: version = %q, %v, want %q", c.file, c.text, got, err, c.want)
			}
		})
	}
}

func TestReadRefusesVersionsWithoutAnImage(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"pypy3.10", "3.14t", "my-environment"} {
		if _, err := Read("python", "", readFrom(map[string]string{".python-version": text})); err == nil || !strings.Contains(err.Error(), ".python-version") {
			t.Errorf("%s: error = %v, want one that names the file", text, err)
		}
	}
}

func TestToolchainFileOfAWorkspaceOverridesRustVersion(t *testing.T) {
	t.Parallel()
	declared, err := Read("rust", "a", readFrom(map[string]string{"rust-toolchain": "1.90", "a/Cargo.toml": "[package]\nrust-version = '1.70'"}))
	if got := declared.Choose(Default("rust")); err != nil || got != "1.90" {
		t.Errorf("version = %q, %v, want 1.90", got, err)
	}
}

func TestChooseRetainsAStoredVersion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ language, file, text, stored, want string }{
		"current LTS":    {"node", ".nvmrc", "lts/*", "24", "24"},
		"wide range":     {"python", "pyproject.toml", "[project]\nrequires-python = '>=3.9'", "3.13", "3.13"},
		"raised minimum": {"ruby", "Gemfile", `ruby ">= 3.3"`, "3.2", "3.3"},
	} {
		t.Run(name, func(t *testing.T) {
			declared, err := Read(c.language, "", readFrom(map[string]string{c.file: c.text}))
			if got := declared.Choose(c.stored); err != nil || got != c.want {
				t.Errorf("version = %q, %v, want %q", got, err, c.want)
			}
		})
	}
}

func TestForLockFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ language, file, text, want string }{
		"npm, limited":    {"node", "package-lock.json", "{\"engines\": {\n \"node\": \"22.x || 24.x\"\n}}", "24"},
		"npm, open":       {"node", "package-lock.json", `{"engines": {"node": "^18 || >=20"}}`, ""},
		"npm, ancient":    {"node", "package-lock.json", `{"engines": {"node": "0.10.x"}}`, ""},
		"pnpm, limited":   {"node", "pnpm-lock.yaml", "engines: {node: 22.x || 24.x}", "24"},
		"old wheels":      {"python", "uv.lock", "a-1-cp313-cp313-linux.whl", "3.13"},
		"current wheels":  {"python", "poetry.lock", "a-1-cp313-cp313-linux.whl a-1-cp315-cp315-linux.whl", "3.15"},
		"portable wheels": {"python", "uv.lock", "a-1-py3-none-any.whl", "3.15"},
		"Bundler 2":       {"ruby", "Gemfile.lock", "BUNDLED WITH\r\n   2.6.9\r\n", "3.4"},
		"Bundler 4.0":     {"ruby", "Gemfile.lock", "BUNDLED WITH\n  4.0.3\n", "4.0"},
		"Bundler 4.1":     {"ruby", "Gemfile.lock", "BUNDLED WITH\n  4.1.0\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := ForLockFiles(c.language, readFrom(map[string]string{c.file: c.text})); got != c.want {
				t.Errorf("version = %q, want %q", got, c.want)
			}
		})
	}
}

func FuzzChoose(f *testing.F) {
	for _, seed := range []string{"^20.19.0 || >=22", "1 - 2", "~>3", "|", ">*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if tag := (Declared{ranges: []versionRange{parseRanges("", text)}}).Choose("3.13"); tag != versionPattern.FindString(tag) {
			t.Errorf("tag = %q, want only a version number", tag)
		}
	})
}
