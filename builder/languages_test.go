package builder_test

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// sampleProject is a bundle's source with one vendored dependency, so that it builds offline.
type sampleProject struct {
	files      map[string]string
	wantOutput string
	makeImage  func(context.Context, string) (carried.Image, error)
}

// noNetworkJS is JavaScript that fails the build if there is a network interface other than loopback.
const noNetworkJS = `const up = Object.keys(require("os").networkInterfaces()).filter(n => n !== "lo");
if (up.length) { console.error("there is a network:", up); process.exit(3); }
`

func sampleProjects(t testing.TB) map[string]sampleProject {
	t.Helper()
	tgz := createTarball(t, map[string]string{
		"package/package.json": `{"name": "greeting", "version": "1.0.0", "main": "index.js", "scripts": {"install": "exit 9"}}`,
		"package/index.js":     `module.exports = who => "hello from " + who;`,
	})
	whl := createPythonWheel(t, "greeting", "1.0", map[string]string{"greeting/__init__.py": "def greet(who):\n    return 'hello from ' + who\n"})
	sum512, sum256 := sha512.Sum512([]byte(tgz)), sha256.Sum256([]byte(whl))
	integrity := "sha512-" + base64.StdEncoding.EncodeToString(sum512[:])
	crate := strings.Repeat("ab", 32)
	return map[string]sampleProject{
		compile.Go: {wantOutput: "hello from go", makeImage: carried.Toolchain, files: map[string]string{
			"go.mod": "module example.org/hello\n\ngo 1.24\n\nrequire example.org/greeting v1.0.0\n",
			"main.go": "package main\n\nimport (\n\t\"fmt\"\n\n\t\"example.org/greeting\"\n" +
				")\n\nfunc main() { fmt.Println(greeting.From(\"go\")) }\n",
			"vendor/modules.txt":                   "# example.org/greeting v1.0.0\n## explicit; go 1.24\nexample.org/greeting\n",
			"vendor/example.org/greeting/hello.go": "package greeting\n\nfunc From(who string) string { return \"hello from \" + who }\n",
		}},
		compile.Node: {wantOutput: "hello from node", makeImage: carried.Node, files: map[string]string{
			"package.json": `{"name": "hello", "version": "1.0.0", "main": "dist/index.js", "scripts": {"build": "node build.js"},
  "dependencies": {"greeting": "file:greeting-1.0.0.tgz"}}`,
			"package-lock.json": fmt.Sprintf(`{"name": "hello", "version": "1.0.0", "lockfileVersion": 3, "requires": true, "packages": {
  "": {"name": "hello", "version": "1.0.0", "dependencies": {"greeting": "file:greeting-1.0.0.tgz"}},
  "node_modules/greeting": {"version": "1.0.0", "resolved": "file:greeting-1.0.0.tgz", "integrity": %q}}}`, integrity),
			"greeting-1.0.0.tgz": tgz,
			"build.js": noNetworkJS + `require("fs").mkdirSync("dist"); require("fs").writeFileSync("dist/index.js", ` +
				`'console.log(require("greeting")("node"))');`,
		}},
		compile.Rust: {wantOutput: "hello from rust", makeImage: carried.Rust, files: map[string]string{
			"Cargo.toml": "[package]\nname = \"hello\"\nversion = \"1.0.0\"\nedition = \"2021\"\n\n[dependencies]\ngreeting = \"1\"\n",
			"Cargo.lock": "version = 3\n\n[[package]]\nname = \"greeting\"\nversion = \"1.0.0\"\n" +
				"source = \"registry+https://github.com/rust-lang/crates.io-index\"\nchecksum = \"" + crate + "\"\n\n" +
				"[[package]]\nname = \"hello\"\nversion = \"1.0.0\"\ndependencies = [\n \"greeting\",\n]\n",
			"src/main.rs": "fn main() { println!(\"{}\", greeting::from(\"rust\")); }\n",
			"build.rs": "fn main() {\n    let devices = std::fs::read_to_string(\"/proc/net/route\").unwrap();\n" +
				"    if devices.lines().count() > 1 { panic!(\"there is a network: {}\", devices); }\n}\n",
			"vendor/greeting/Cargo.toml":           "[package]\nname = \"greeting\"\nversion = \"1.0.0\"\nedition = \"2021\"\n",
			"vendor/greeting/src/lib.rs":           "pub fn from(who: &str) -> String { assert!(!who.is_empty()); format!(\"hello from {}\", who) }\n",
			"vendor/greeting/.cargo-checksum.json": `{"files": {}, "package": "` + crate + `"}`,
		}},
		compile.Python: {wantOutput: "hello from python", makeImage: carried.Python, files: map[string]string{
			"pyproject.toml": "[project]\nname = \"hello\"\nversion = \"1.0\"\n" +
				"dependencies = [\"greeting==1.0\"]\n\n[project.scripts]\nhello = \"hello.cli:main\"\n",
			"requirements.txt":                     "greeting==1.0 \\\n    --hash=sha256:" + hex.EncodeToString(sum256[:]) + "\n",
			"wheels/greeting-1.0-py3-none-any.whl": whl,
			"src/hello/__init__.py":                "",
			"src/hello/cli.py":                     "from greeting import greet\n\n\ndef main():\n    print(greet('python'))\n",
		}},
	}
}

func createTarball(t testing.TB, files map[string]string) string {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(files[name]))}); err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write([]byte(files[name]))
	}
	if w.Close() != nil || z.Close() != nil {
		t.Fatal("failed to close the tarball")
	}
	return b.String()
}

func createPythonWheel(t testing.TB, name, version string, files map[string]string) string {
	t.Helper()
	info := name + "-" + version + ".dist-info/"
	files = maps.Clone(files)
	files[info+"METADATA"] = "Metadata-Version: 2.1\nName: " + name + "\nVersion: " + version + "\n"
	files[info+"WHEEL"] = "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
	files[info+"entry_points.txt"] = "[console_scripts]\ngreet = greeting:greet\n"
	record := ""
	for _, file := range slices.Sorted(maps.Keys(files)) {
		sum := sha256.Sum256([]byte(files[file]))
		record += fmt.Sprintf("%s,sha256=%s,%d\n", file, base64.RawURLEncoding.EncodeToString(sum[:]), len(files[file]))
	}
	files[info+"RECORD"] = record + info + "RECORD,,\n"
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		w, err := z.Create(file)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write([]byte(files[file]))
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// commitBundleModule commits a sample project as a module with one container. base is used only if the
// language needs a base image.
func commitBundleModule(t testing.TB, language string, s sampleProject, base string) *testenv.Repo {
	t.Helper()
	repo := testenv.Git(t)
	for name, text := range s.files {
		repo.Write("src/"+name, text)
	}
	artifacts, on := "", ""
	if compile.NeedsBase(language) {
		artifacts, on = fmt.Sprintf(`"base": {"kind": "upstream", "reference": %q}, `, base), `, "base": "base"`
	}
	repo.Write("module.json", fmt.Sprintf(`{"name": "m", "artifacts": {%s"prog": {"kind": "bundle", "path": "src"%s}},
  "resources": [{"id": "prog", "type": "container", "artifact": "prog"}]}`, artifacts, on))
	repo.Commit("a bundle of " + language)
	return repo
}

func TestLongBundleBuildsAndRunsInEachLanguage(t *testing.T) {
	t.Parallel()
	languages := sampleProjects(t)
	if want := compile.Languages(); !slices.Equal(slices.Sorted(maps.Keys(languages)), want) {
		t.Fatalf("sample languages = %v, want %v", slices.Sorted(maps.Keys(languages)), want)
	}
	for language, s := range languages {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			r := newBundleRig(t).withToolchainImage(language)
			repo := commitBundleModule(t, language, s, r.Toolchains[language].(*toolchain.Container).Image)
			contained := r.mustBuild(schema.Job{Repository: repo.URL()}).Manifest.Artifacts["prog"]
			r.Toolchains = localToolchains(t)
			local := r.mustBuild(schema.Job{Repository: repo.URL()}).Manifest.Artifacts["prog"]
			if got := r.runImage("modules/m/prog@" + local.Image); got != s.wantOutput {
				t.Errorf("container output = %q, want %q", got, s.wantOutput)
			}
			if local.Language != language || local.Toolchain == "" {
				t.Errorf("manifest has language %q and toolchain %q, want the sample's language and a version", local.Language, local.Toolchain)
			}
			if contained.Digest != local.Digest {
				t.Errorf("digest = %s with the local toolchain and %s in a container, want equal", local.Digest, contained.Digest)
			}
			if language != compile.Python && contained.Toolchain != local.Toolchain { // the image's Python may differ from PATH's
				t.Errorf("toolchain version = %q locally and %q in a container, want equal", local.Toolchain, contained.Toolchain)
			}
		})
	}
}

// containerToolchains returns a container toolchain for each language's image.
func (r *testRig) containerToolchains(images map[string]string) map[string]toolchain.Toolchain {
	r.t.Helper()
	found := map[string]toolchain.Toolchain{}
	for language, image := range images {
		owner := r.owner // a builder name unique to this test, because tests share the container engine
		found[language] = &toolchain.Container{
			Language: language, Engine: r.Engine, Registry: r.client, Owner: owner, Image: image,
		}
		r.t.Cleanup(func() {
			ctx := context.Background()
			_ = r.Engine.RemoveTags(ctx, "mesh-toolchain/"+owner, language+"-", "")
			for _, name := range compile.Caches(language) {
				if err := r.Engine.RemoveVolume(ctx, "mesh-"+owner+"-"+language+"-"+name); err != nil {
					r.t.Error(err)
				}
			}
		})
	}
	return found
}

func TestBuildRejectsAmbiguousLanguage(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	files := slices.Sorted(maps.Keys(compile.Files()))
	for i, one := range files {
		for _, other := range files[i+1:] {
			dir := "m" + fmt.Sprint(i) + strings.ToLower(strings.ReplaceAll(other, ".", ""))
			repo.Write(dir+"/module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
			repo.Write(dir+"/"+one, "")
			repo.Write(dir+"/"+other, "")
		}
	}
	repo.Commit("two languages each")
	dirs, err := os.ReadDir(repo.Dir)
	if err != nil {
		t.Fatal(err)
	}
	tried := 0
	for _, dir := range dirs {
		if !dir.IsDir() || strings.HasPrefix(dir.Name(), ".") {
			continue
		}
		tried++
		result := r.mustFail(schema.Job{Repository: repo.URL(), Path: dir.Name()}, schema.OutcomeFailed, "LanguageUnclear")
		if !strings.Contains(result.Error.Remedy, "language") {
			t.Errorf("%s: remedy = %q, want it to mention language", dir.Name(), result.Error.Remedy)
		}
	}
	if tried != len(files)*(len(files)-1)/2 {
		t.Errorf("tested %d pairs of languages, want all", tried)
	}
}
