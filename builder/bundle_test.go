package builder_test

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// projectFiles maps the file names of a test repository to their contents.
type projectFiles map[string]string

// commitAsBuildJob commits the files to a new repository and returns a job that builds it. If the files have
// no module.json, it generates one with a bundle named "app". bundleFields is extra JSON for that bundle.
func (p projectFiles) commitAsBuildJob(t testing.TB, bundleFields string) schema.Job {
	t.Helper()
	repo := testenv.Git(t)
	repo.Write("module.json", bundleModuleJSON("", `"path": "."`+bundleFields))
	for name, text := range p {
		repo.Write(name, text)
	}
	repo.Commit("project")
	return schema.Job{Repository: repo.URL()}
}

func (p projectFiles) withFiles(more projectFiles) projectFiles {
	p = maps.Clone(p)
	maps.Copy(p, more)
	return p
}

func bundleModuleJSON(moduleFields, bundleFields string) string {
	return `{"name": "m", ` + moduleFields + `"artifacts": {"app": {"kind": "bundle", ` + bundleFields + `}},
"resources": [{"id": "app", "type": "container", "artifact": "app"}]}`
}

// buildAndCheckOutput builds a job, runs its bundle in a container and checks what the container prints.
func (r *testRig) buildAndCheckOutput(job schema.Job, want string) schema.Result {
	r.t.Helper()
	result := r.mustBuild(job)
	if got := r.runImage("modules/m/app@" + result.Manifest.Artifacts["app"].Image); got != want {
		r.t.Errorf("output = %q, want %q\n%s", got, want, result.Log)
	}
	return result
}

// assertSBOMContains checks that a build's SBOM contains each text.
func (r *testRig) assertSBOMContains(result schema.Result, texts ...string) {
	r.t.Helper()
	sbom := string(r.fetchSBOM(result, "app"))
	for _, text := range texts {
		if !strings.Contains(sbom, text) {
			r.t.Errorf("the SBOM lacks %s: %s", text, sbom)
		}
	}
}

func newBundleRig(t *testing.T) *testRig {
	t.Helper()
	return newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t))
}

const frontModule = "module example.org/front\n\ngo 1.22\n"

func TestLongGoBundleHasStaticBaseAndRuntimeFiles(t *testing.T) {
	t.Parallel()
	p := projectFiles{"go.mod": frontModule, "pages/home.txt": "welcome", "main.go": `package main

import ("crypto/x509"; "os"; "time")

func main() {
	pool, _ := x509.SystemCertPool()
	_, zone := time.LoadLocation("Europe/Oslo")
	_, temporary := os.CreateTemp("", "x")
	page, _ := os.ReadFile("pages/home.txt")
	println(!pool.Equal(x509.NewCertPool()), zone == nil, temporary == nil, len(page))
}`}
	r := newBundleRig(t)
	r.buildAndCheckOutput(p.commitAsBuildJob(t, `, "files": ["pages"]`), "true true true 7")
	r.buildAndCheckOutput(p.commitAsBuildJob(t, `, "base": "scratch"`), "false false false 0")
}

var cgoProject = projectFiles{
	"go.mod": frontModule, "main.go": "package main\n\nfunc main() { println(answer()) }\n",
	"answer.go": "package main\n\n// static int answer(void) { return 42; }\nimport \"C\"\n\nfunc answer() int { return int(C.answer()) }\n",
}

func TestLongGoBundleWithCgo(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t)
	result := r.mustFail(cgoProject.commitAsBuildJob(t, ""), schema.OutcomeFailed, builder.ReasonCompile)
	if !strings.Contains(result.Error.Remedy, `"cgo": true`) {
		t.Errorf("remedy = %q, want it to name cgo", result.Error.Remedy)
	}
	r.buildAndCheckOutput(cgoProject.commitAsBuildJob(t, `, "cgo": true`), "42")
}

func TestLongGoBundleUsesSiblingModules(t *testing.T) {
	t.Parallel()
	workspace := projectFiles{
		"go.work": "go 1.22\n\nuse (\n./front\n./words\n./unused\n)\n", "unused/go.mod": "module unused\n",
		"words/go.mod": "module example.org/words\n", "words/words.go": "package words\n\nconst Hello = \"hello\"\n",
		"front/go.mod": frontModule, "front/main.go": "package main\n\nimport \"example.org/words\"\n\nfunc main() { println(words.Hello) }\n",
		"front/module.json": bundleModuleJSON(`"inputs": ["go.work", "words"], `, `"path": "."`),
		"module.json":       bundleModuleJSON("", `"path": "front"`),
	}
	replaced := workspace.withFiles(projectFiles{
		"front/go.mod":      frontModule + "require example.org/words v0.0.0\nreplace example.org/words => ../words\n",
		"front/module.json": bundleModuleJSON(`"inputs": ["words"], `, `"path": "."`),
	})
	r := newBundleRig(t)
	for _, p := range []projectFiles{workspace, replaced} {
		job := p.commitAsBuildJob(t, "")
		r.mustBuild(job)
		job.Path = "front"
		before := r.mustBuild(job)
		job.Repository = p.withFiles(projectFiles{"words/words.go": "package words\n\nconst Hello = \"changed\"\n"}).commitAsBuildJob(t, "").Repository
		if after := r.buildAndCheckOutput(job, "changed"); after.Tree == before.Tree {
			t.Error("a change in words/ kept the module's tree hash")
		}
	}
}

func TestLongRustBundleWithoutLockRecordsVersions(t *testing.T) {
	t.Parallel()
	p := projectFiles(sampleProjects(t)[compile.Rust].files)
	delete(p, "Cargo.lock")
	r := newBundleRig(t)
	r.assertSBOMContains(r.buildAndCheckOutput(p.commitAsBuildJob(t, ""), "hello from rust"), "pkg:cargo/greeting@1.0.0")
}

const greetingWheel = "greeting-1.0-py3-none-any.whl"

func createGreetingWheel(t testing.TB, text string) string {
	return createPythonWheel(t, "greeting", "1.0", map[string]string{"greeting.py": "def greet():\n    print('" + text + "')\n"})
}

func TestLongPythonBundleInstallsCommittedWheelsWithoutBuildKit(t *testing.T) {
	t.Parallel()
	data := createGreetingWheel(t, "hello")
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte(data)))
	p := projectFiles{"wheels/" + greetingWheel: data, "__main__.py": "import greeting, os\nassert os.stat(__file__).st_mtime > 0\ngreeting.greet()\n"}
	r := newBundleRig(t).withToolchainImage(compile.Python)
	r.BuildKit = ""

	plain := r.buildAndCheckOutput(p.withFiles(
		projectFiles{"requirements.txt": "greeting==1.0\n", "Procfile": "web: greet $PORT\n"}).commitAsBuildJob(t, ""), "hello")
	r.assertSBOMContains(plain, "pkg:pypi/greeting@1.0", hash)
	if !strings.Contains(plain.Log, "warning: dependencies are not fully locked") {
		t.Errorf("the log has no warning:\n%s", plain.Log)
	}

	p = p.withFiles(projectFiles{"pyproject.toml": "[project]\nname = 'app'\ndependencies = ['greeting']\n", "uv.lock": `version = 1
[[package]]
name = "app"
source = { virtual = "." }
dependencies = [{ name = "greeting" }]
[[package]]
name = "greeting"
version = "1.0"
source = { path = "wheels/` + greetingWheel + `" }
wheels = [{ hash = "sha256:` + hash + `" }]
`})
	r.buildAndCheckOutput(p.commitAsBuildJob(t, ""), "hello")
	p["wheels/"+greetingWheel] = createGreetingWheel(t, "replaced")
	r.mustFail(p.commitAsBuildJob(t, ""), schema.OutcomeFailed, builder.ReasonCompile)
}

func TestLongPythonBundleChoosesWheelsForItsBase(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	files := createTarball(t, map[string]string{"lib/ld-musl-any.so.1": "", "usr/local/lib/python3.99/os.py": ""})
	image, err := mutate.AppendLayers(empty.Image, static.NewLayer([]byte(files), types.DockerLayer))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := layout.Write(t.TempDir(), empty.Index)
	if err == nil {
		config, _ := image.ConfigFile()
		config.OS, config.Architecture = "linux", runtime.GOARCH
		image, _ = mutate.ConfigFile(image, config)
		err = dir.AppendImage(image)
	}
	if err == nil {
		_, err = r.client.PushLayout(t.Context(), string(dir), "local.mesh/python:3.99")
	}
	if err != nil {
		t.Fatal(err)
	}
	native := createGreetingWheel(t, "native")
	p := projectFiles{
		"module.json":      bundleModuleJSON("", `"path": ".", "base": "base"}, "base": {"kind": "upstream", "reference": "local.mesh/python:3.99"`),
		"requirements.txt": "greeting\n", "__main__.py": "", "wheels/" + greetingWheel: createGreetingWheel(t, "portable"),
		"wheels/greeting-1.0-cp399-cp399-musllinux_1_2_x86_64.musllinux_1_2_aarch64.whl": native,
	}
	r.assertSBOMContains(r.mustBuild(p.commitAsBuildJob(t, "")), fmt.Sprintf("%x", sha256.Sum256([]byte(native))))

	// The project's version must be that of the base, whatever the toolchain has.
	r.mustBuild(p.withFiles(projectFiles{".python-version": "3.99.1"}).commitAsBuildJob(t, ""))
	failed := r.mustFail(p.withFiles(projectFiles{".python-version": "3.98"}).commitAsBuildJob(t, ""), schema.OutcomeFailed, builder.ReasonInvalidModule)
	assertContains(t, "message", failed.Error.Message, "has python 3.99, but the project declares 3.98")
}
