package toolchain_test

import (
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func toEntries(files map[string]string) []archive.Entry {
	var all []archive.Entry
	for name, text := range files {
		all = append(all, archive.Text(name, text))
	}
	return all
}

// newLocalToolchain returns the locally installed toolchain with temporary caches.
func newLocalToolchain(t *testing.T, language string) toolchain.Host {
	t.Helper()
	if language != compile.Go {
		testenv.SkipShort(t)
	}
	program, err := toolchain.Find(t.Context(), language)
	if errors.Is(err, toolchain.ErrNotInstalled) {
		t.Skipf("requires the %s toolchain: %v", language, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	caches := map[string]string{}
	for _, name := range compile.Caches(language) {
		caches[name] = filepath.Join(t.TempDir(), name)
	}
	return toolchain.Host{Language: language, Program: program, Caches: caches}
}

func TestUnlockedDependenciesAreRefusedOutsideTheSandbox(t *testing.T) {
	t.Parallel()
	strong := `"integrity": "sha512-` + strings.Repeat("A", 86) + `=="`
	lock := func(entry string) map[string]string {
		return map[string]string{
			"package.json":      `{"dependencies": {"a": "1"}}`,
			"package-lock.json": `{"lockfileVersion": 3, "packages": {"": {}, "node_modules/a": {` + entry + `}}}`,
		}
	}
	python := func(requirements string) map[string]string {
		return map[string]string{"pyproject.toml": "[project]\ndependencies = [\"a\"]\n", "requirements.txt": requirements}
	}
	cases := []struct {
		name, language string
		files          map[string]string
		want           string // substring of the error
	}{
		{"no package-lock.json", compile.Node, map[string]string{"package.json": `{"devDependencies": {"left-pad": "1"}}`}, "left-pad"},
		{"lock of npm 6", compile.Node, map[string]string{"package.json": `{}`, "package-lock.json": `{"lockfileVersion": 1}`}, "lockfileVersion 1"},
		{"git dependency", compile.Node, lock(`"resolved": "git+ssh://git@example.org/a.git#0123"`), "node_modules/a"},
		{"git dependency with a hash", compile.Node, lock(`"resolved": "git+ssh://git@example.org/a.git#0123", ` + strong), "git@example.org"},
		{"git by HTTP with a hash", compile.Node, lock(`"resolved": "https://github.com/x/a", ` + strong), "node_modules/a"},
		{"absolute file path", compile.Node, lock(`"resolved": "file:/srv/a.tgz", ` + strong), "file:/srv/a.tgz"},
		{"a file beside the source", compile.Node, lock(`"resolved": "file:b/%2e%2e/../a.tgz", ` + strong), "a.tgz"},
		{"a link out of the source", compile.Node, lock(`"resolved": "../a", "link": true`), "../a"},
		{"false inBundle flag", compile.Node, lock(`"resolved": "https://example.org/a.tgz", "inBundle": true`), "node_modules/a"},
		{"SHA-1 alone", compile.Node, lock(`"integrity": "sha1-2jmj7l5rSw0yVb/vlWAYkK/YBwk="`), "node_modules/a"},
		{"no requirements.txt", compile.Python, map[string]string{"pyproject.toml": "[project]\ndependencies = [\"flask>=2\"]\n"}, "flask>=2"},
		{"range", compile.Python, python("a>=1 --hash=sha256:00\n"), "requirements.txt:1"},
		{"wildcard version", compile.Python, python("# pins\na==1.* --hash=sha256:00\n"), "requirements.txt:2"},
		{"another index", compile.Python, python("--index-url https://example.org\na==1 --hash=sha256:00\n"), "--index-url"},
		{"from a path", compile.Python, python("-e .\n"), "-e ."},
		{"option after a continued comment", compile.Python, python("# a \\\n-e /srv\n"), "-e /srv"},
		{"option after a false continuation", compile.Python, python("a==1 --hash=sha256:00 \\ \n-r /etc/x\n"), "-r /etc/x"},
		{"Unicode line separator", compile.Python, python("a==1\u2028-r /etc/x\n"), "-r /etc/x"},
		{"in another encoding", compile.Python, python("# coding: utf-7\na==1 +AAo--e+ACA-/srv\n"), "utf-7"},
		{"from a URL", compile.Python, python("a @ https://example.org/a.whl --hash=sha256:00\n"), "https://example.org/a.whl"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			h := toolchain.Host{Language: c.language, Program: "/nonexistent/program"}
			_, err := h.Compile(t.Context(), toolchain.Compilation{Source: toEntries(c.files), Scratch: t.TempDir(), Limit: 1 << 20, Log: func(string) {}})
			var failure *fault.Error
			var outside *compile.MissingInputError
			if !errors.As(err, &failure) || (failure.Reason != compile.ReasonNotLocked && !errors.As(err, &outside)) || failure.Remedy == "" {
				t.Fatalf("error = %v, want an unlocked or missing dependency with a remedy", err)
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q does not name %s", err, c.want)
			}
		})
	}
}

func TestPlanAcceptsNPMLockVariants(t *testing.T) {
	t.Parallel()
	hash := `"integrity": "sha512-` + strings.Repeat("A", 86) + `=="`
	_, err := compile.Plan(compile.Node, toEntries(map[string]string{
		"package.json": `{"workspaces": ["packages/*"]}`, "packages/w/package.json": `{"name": "w"}`, "a b.tgz": "",
		"package-lock.json": `{"lockfileVersion": 3, "packages": {"": {}, "packages/w": {"version": "1.0.0"},
  "node_modules/w": {"resolved": "packages/w", "link": true},
  "packages/w/node_modules/@x/y": {"resolved": "https://registry.npmjs.org/@x/y/-/y-1.0.0.tgz", ` + hash + `},
  "node_modules/f": {"resolved": "file:a%20b.tgz", ` + hash + `},
  "node_modules/unnamed": {"version": "1.0.0", ` + hash + `},
  "node_modules/g": {"resolved": "https://github.com/x/g/archive/refs/tags/v1.tar.gz", ` + hash + `},
  "node_modules/npm": {"resolved": "https://registry.npmjs.org/npm/-/npm-1.0.0.tgz", "bundleDependencies": ["b"], ` + hash + `},
  "node_modules/npm/node_modules/b": {"version": "1.0.0", "inBundle": true},
  "node_modules/npm/node_modules/b/node_modules/c": {"version": "1.0.0", "inBundle": true}}}`,
	}), "", compile.Place{Cache: func(name string) string { return name }})
	if err != nil {
		t.Error(err)
	}
}

// A replace directive must not give a bundle access to files on the builder's machine.
func TestGoReplaceOutsideBundleIsRefused(t *testing.T) {
	t.Parallel()
	try := func(replacement string, more map[string]string) error {
		files := map[string]string{"go.mod": "module example.org/m\n\ngo 1.24\n\n" +
			"require example.org/lib v0.0.0 // => ../x\n\n" + replacement + "\n", "main.go": "package main\n"}
		maps.Copy(files, more)
		_, err := compile.Plan(compile.Go, toEntries(files), "", compile.Place{Cache: func(name string) string { return name }})
		return err
	}
	for _, outside := range []string{
		"replace example.org/lib => ../lib", "replace example.org/lib v0.0.0 => /usr/src/lib", "replace (\n\texample.org/lib => ./a/../../lib // here\n)",
		`replace example.org/lib => "\x2fusr/src/lib"`, "replace example.org/lib => ..",
	} {
		var failure *fault.Error
		if err := try(outside, nil); !errors.As(err, &failure) || failure.Reason != compile.ReasonSource ||
			!strings.Contains(err.Error(), "replaces example.org/lib") {
			t.Errorf("%s: error = %v, want SourceUnusable for the replacement", outside, err)
		}
		if err := try(outside, map[string]string{"vendor/modules.txt": "# example.org/lib v0.0.0\n"}); err != nil {
			t.Errorf("%s, vendored: %v", outside, err)
		}
	}
	for _, inside := range []string{"replace example.org/lib => ./lib", "replace example.org/lib => example.org/fork v1.0.0", ""} {
		if err := try(inside, nil); err != nil {
			t.Errorf("%s: %v", inside, err)
		}
	}
}

func TestUntrustedHostRefusesProjectCode(t *testing.T) {
	t.Parallel()
	for language, files := range map[string]map[string]string{
		compile.Node: {"package.json": `{"scripts": {"build": "touch $HOME/../../ran"}}`, "index.js": ""},
		compile.Rust: {
			"Cargo.toml": "[package]\nname = \"a\"\nversion = \"1.0.0\"\n", "Cargo.lock": "version = 3\n",
			"src/main.rs": "fn main() {}", "build.rs": "fn main() {}",
		},
	} {
		h := newLocalToolchain(t, language)
		_, err := h.Compile(t.Context(), toolchain.Compilation{Source: toEntries(files), Scratch: t.TempDir(), Limit: 1 << 20, Log: func(string) {}})
		var failure *fault.Error
		if !errors.As(err, &failure) || failure.Reason != compile.ReasonUntrusted || !failure.Refused {
			t.Errorf("%s: error = %v, want refused with RunsCodeOfModule", language, err)
		}
	}
}

// The dependency download step has network access and can write to shared caches. It must therefore never run
// code from the project being built.
func TestLongFetchStepRunsNoProjectCode(t *testing.T) {
	t.Parallel()
	emptyIndex := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(emptyIndex.Close)
	ran := filepath.Join(t.TempDir(), "ran")
	spy := "#!/bin/sh\ntr '\\0' ' ' < /proc/$PPID/cmdline >> " + ran + "\n"
	for language, files := range map[string]map[string]string{
		compile.Python: {
			"pyproject.toml": "", "requirements.txt": "a==1 --hash=sha256:" + strings.Repeat("0", 64) + "\n",
			"pip/__init__.py": "", "pip/__main__.py": "open('" + ran + "', 'w').write('pip download')\n",
		},
		compile.Node: {
			".npmrc": "git=./spy\n", "spy": spy, "package.json": `{"dependencies": {"a": "git+https://127.0.0.1:1/a.git"}}`,
			"package-lock.json": `{"lockfileVersion": 3, "packages": {"": {"dependencies": {"a": "git+https://127.0.0.1:1/a.git"}},
  "node_modules/a": {"version": "1.0.0", "resolved": "http://127.0.0.1:1/a.tgz", "integrity": "sha512-` + strings.Repeat("A", 86) + `=="}}}`,
		},
		compile.Rust: {
			".cargo/config.toml": "[build]\nrustc = \"./spy\"\n", "spy": spy + "exec rustc \"$@\"\n",
			"Cargo.toml": "[package]\nname = \"a\"\nversion = \"1.0.0\"\n",
			"Cargo.lock": "version = 3\n\n[[package]]\nname = \"a\"\nversion = \"1.0.0\"\n", "src/main.rs": "fn main() {}",
		},
	} {
		source := toEntries(files)
		for i := range source {
			if source[i].Name == "spy" {
				source[i].Kind = archive.Executable
			}
		}
		h := newLocalToolchain(t, language)
		if h.Trusted = language == compile.Rust; !h.Trusted {
			h.Proxy = emptyIndex.URL
		}
		_, err := h.Compile(t.Context(), toolchain.Compilation{Source: source, Scratch: t.TempDir(), Limit: 1 << 30, Log: func(line string) { t.Log(line) }})
		callers, _ := os.ReadFile(ran)
		_ = os.Remove(ran)
		for _, fetching := range []string{"pip download", "npm ci", "ls-remote", "cargo fetch"} {
			if strings.Contains(string(callers), fetching) {
				t.Errorf("%s: project code was run by %s (%v)", language, callers, err)
			}
		}
	}
}

// A project without dependencies or a build script is packed as is.
func TestPlainSourceNeedsNoSteps(t *testing.T) {
	t.Parallel()
	for language, c := range map[string]struct {
		files map[string]string
		want  []string
		start []string
	}{
		compile.Node: {
			map[string]string{"package.json": `{"bin": {"x": "./bin/x.js"}}`, "bin/x.js": "1"},
			[]string{"app/bin/x.js", "app/package.json"}, []string{"node", "/app/bin/x.js"},
		},
		compile.Python: {
			map[string]string{"pyproject.toml": "[project.scripts]\nx = \"x.y:main\"\n", "x/y.py": "1"},
			[]string{"app/__main__.py", "app/pyproject.toml", "app/x/y.py"}, []string{"python3", "/app"},
		},
	} {
		h := toolchain.Host{Language: language, Program: "/nonexistent/program"}
		product, err := h.Compile(t.Context(), toolchain.Compilation{Source: toEntries(c.files), Scratch: t.TempDir(), Limit: 1 << 20})
		if err != nil {
			t.Errorf("%s: %v", language, err)
			continue
		}
		var names []string
		for _, e := range product.Entries {
			names = append(names, e.Name)
		}
		slices.Sort(names)
		if !slices.Equal(names, c.want) || !slices.Equal(product.Entrypoint, c.start) {
			t.Errorf("%s: files = %v, entrypoint = %v; want %v, %v", language, names, product.Entrypoint, c.want, c.start)
		}
	}
}

// If the start command cannot be determined, Product.Unclear must give the reason.
func TestUnknownStartCommandIsExplained(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		language string
		files    map[string]string
	}{
		"several bins":    {compile.Node, map[string]string{"package.json": `{"bin": {"x": "x.js", "y": "y.js"}}`}},
		"nothing":         {compile.Node, map[string]string{"package.json": `{}`, "lib.js": ""}},
		"several scripts": {compile.Python, map[string]string{"pyproject.toml": "[project.scripts]\nx = \"x:x\"\ny = \"y:y\"\n"}},
		"a library":       {compile.Python, map[string]string{"pyproject.toml": "", "x.py": ""}},
	} {
		h := toolchain.Host{Language: c.language, Program: "/nonexistent/program"}
		product, err := h.Compile(t.Context(), toolchain.Compilation{Source: toEntries(c.files), Scratch: t.TempDir(), Limit: 1 << 20})
		if err != nil || product.Entrypoint != nil || product.Unclear == "" {
			t.Errorf("%s: Entrypoint = %v, Unclear = %q, error = %v; want only Unclear set", name, product.Entrypoint, product.Unclear, err)
		}
	}
}

func TestVersionDoesNotWriteToHome(t *testing.T) {
	testenv.SkipShort(t) // it covers the toolchains that make test-all installs
	programs := map[string]string{}
	for _, language := range compile.Languages() {
		if program, err := toolchain.Find(t.Context(), language); err == nil {
			programs[language] = program
		}
	}
	if programs[compile.Go] == "" {
		t.Fatal("Go toolchain not found")
	}
	home := t.TempDir()
	t.Setenv("HOME", home)
	before, _ := filepath.Glob("/nonexistent/*")
	for language, program := range programs {
		h := toolchain.Host{Language: language, Program: program}
		if version, err := h.Version(t.Context()); err != nil || version == "" {
			t.Errorf("%s: version %q: %v", language, version, err)
		}
	}
	if left, err := os.ReadDir(home); err != nil || len(left) > 0 {
		t.Errorf("left in the home directory: %v %v", left, err)
	}
	if after, _ := filepath.Glob("/nonexistent/*"); len(after) > len(before) {
		t.Errorf("Version created files: %v", after)
	}
}

func TestFetchingUsesTheBuildersProxy(t *testing.T) {
	var asked atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Host == "modules.invalid")
		http.NotFound(w, r)
	}))
	t.Cleanup(proxy.Close)
	t.Setenv("HTTP_PROXY", proxy.URL)
	h := newLocalToolchain(t, compile.Go)
	h.Proxy = "http://modules.invalid"
	sum := " h1:" + strings.Repeat("A", 43) + "=\n"
	_, err := h.Compile(t.Context(), toolchain.Compilation{Scratch: t.TempDir(), Log: func(string) {}, Source: toEntries(map[string]string{
		"go.mod": "module m\ngo 1.22\nrequire example.org/a v1.0.0\n", "main.go": "package main\nimport _ \"example.org/a\"\n",
		"go.sum": "example.org/a v1.0.0" + sum + "example.org/a v1.0.0/go.mod" + sum,
	})})
	if !asked.Load() {
		t.Errorf("the proxy got no request: %v", err)
	}
}
