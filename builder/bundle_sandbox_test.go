package builder_test

import (
	"archive/zip"
	"bytes"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/dirhash"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

const packageToken = "canary-package-token"

// withNetworkedBuildKit gives the builder a BuildKit daemon whose steps have a network.
func (r *testRig) withNetworkedBuildKit(address string) *testRig {
	r.BuildKit, r.Network = address, builder.Network{Enabled: true, CABundle: "/etc/ssl/certs/ca-certificates.crt"}
	return r
}

// withSecret returns the job with one sealed build secret added.
func (r *testRig) withSecret(job schema.Job, name, value string) schema.Job {
	r.OpenAccess = func(string, schema.Sealed) ([]byte, error) {
		return json.Marshal(schema.BuildAccess{Secrets: map[string][]byte{name: []byte(value)}})
	}
	job.Access = map[string]schema.Sealed{r.Name: {}}
	return job
}

// startPrivatePackageIndex starts a package index that requires packageToken, and configures it as the
// builder's package mirror for the language.
func (r *testRig) startPrivatePackageIndex(language string, files map[string]string) string {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		_, password, _ := request.BasicAuth()
		switch text, ok := files[request.URL.Path]; {
		case password != packageToken && request.Header.Get("Authorization") != "Bearer "+packageToken:
			w.WriteHeader(http.StatusUnauthorized)
		case !ok:
			w.WriteHeader(http.StatusNotFound)
		default:
			io.WriteString(w, strings.ReplaceAll(text, "INDEX_HOST", request.Host))
		}
	}))
	r.t.Cleanup(server.Close)
	r.withNetworkedBuildKit(testenv.StartBuildKit(r.t, testenv.BuildKitOptions{Allow: []string{server.URL}}).Address)
	r.Network.CABundle = filepath.Join(r.t.TempDir(), "ca.pem")
	if err := os.WriteFile(r.Network.CABundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o644); err != nil {
		r.t.Fatal(err)
	}
	r.Toolchains[language].(*toolchain.Container).Proxy = server.URL
	return server.URL
}

const packageNetrc = "machine 127.0.0.1 login build password " + packageToken + "\n"

func TestLongNodeBundleInstallsPrivateNativeAddon(t *testing.T) {
	t.Parallel()
	addon := createTarball(t, map[string]string{
		"package/package.json": `{"name": "answer", "version": "1.2.3", "main": "build/Release/answer.node"}`,
		"package/binding.gyp":  `{"targets": [{"target_name": "answer", "sources": ["answer.c"]}]}`,
		"package/answer.c":     "#include <node_api.h>\nNAPI_MODULE_INIT() { napi_value v; napi_create_int32(env, 42, &v); return v; }\n",
	})
	sum := sha512.Sum512([]byte(addon))
	r := newBundleRig(t).withToolchainImage(compile.Node)
	index := r.startPrivatePackageIndex(compile.Node, map[string]string{
		"/answer.tgz": addon,
		"/answer": `{"name": "answer", "versions": {"1.2.3": {"name": "answer", "version": "1.2.3",
"dist": {"tarball": "https://INDEX_HOST/answer.tgz", "integrity": "sha512-` + base64.StdEncoding.EncodeToString(sum[:]) + `"}}}}`,
	})
	job := r.withSecret(projectFiles{
		"package.json": `{"dependencies": {"answer": "^1"}, "scripts": {"postinstall": "echo token:$NPM_TOKEN >> seen", "start": "node serve.js"}}`,
		".npmrc":       strings.TrimPrefix(index, "https:") + "/:_authToken=${NPM_TOKEN}\n",
		"serve.js":     `console.log(require("answer"), require("fs").readFileSync("seen", "utf8").trim())`,
	}.commitAsBuildJob(t, `, "secrets": ["npm-token"]`), "npm-token", packageToken)
	r.assertSBOMContains(r.buildAndCheckOutput(job, "42 token:"), "pkg:npm/answer@1.2.3")

	r.Network.Enabled = false
	if result := r.mustFail(job, schema.OutcomeFailed, builder.ReasonNetworkOff); !strings.Contains(result.Error.Remedy, "network=on") {
		t.Errorf("remedy = %q, want the command that turns the network on", result.Error.Remedy)
	}
	r.buildAndCheckOutput(projectFiles(sampleProjects(t)[compile.Node].files).commitAsBuildJob(t, ""), "hello from node")
}

// This test downloads pnpm and Yarn from the public npm registry.
func TestLongNodeBundleUsesItsLockFile(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t).withToolchainImage(compile.Node).withNetworkedBuildKit(testenv.BuildKit(t))
	app := func(spec string) projectFiles {
		return projectFiles{
			"package.json":       `{"name": "app", "dependencies": {"words": "` + spec + `"}, "scripts": {"build": "echo ${npm_config_user_agent%%/*} > tool"}}`,
			"words/package.json": `{"name": "words", "version": "1.0.0"}`, "words/index.js": `exports.hello = "hello"`,
			"index.js": `console.log(require("words").hello, require("fs").readFileSync("tool", "utf8").trim())`,
		}
	}
	for tool, p := range map[string]projectFiles{
		"npm": app("file:words").withFiles(projectFiles{"package-lock.json": `{"lockfileVersion": 1, "dependencies": {"words": {"version": "file:words"}}}`}),
		"pnpm": app("link:words").withFiles(projectFiles{"pnpm-lock.yaml": "lockfileVersion: '9.0'\nimporters:\n  .:\n    dependencies:\n" +
			"      words:\n        specifier: link:words\n        version: link:words\n"}),
		"yarn": app("file:words").withFiles(projectFiles{"yarn.lock": "# yarn lockfile v1\n\n\"words@file:words\":\n  version \"1.0.0\"\n"}),
	} {
		r.buildAndCheckOutput(p.commitAsBuildJob(t, ""), "hello "+tool)
	}
	// The sample project's build script fails if it has network access, so success shows that it ran offline.
	r.mustBuild(projectFiles(sampleProjects(t)[compile.Node].files).commitAsBuildJob(t, `, "network": "none"`))
}

func TestLongPythonBundleBuildsPrivateSourcePackage(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t).withToolchainImage(compile.Python)
	r.startPrivatePackageIndex(compile.Python, map[string]string{
		"/greeting/": `<!DOCTYPE html><a href="/greeting-1.0.tar.gz">greeting-1.0.tar.gz</a>`,
		"/greeting-1.0.tar.gz": createTarball(t, map[string]string{
			"greeting/pyproject.toml":   "[build-system]\nrequires = []\nbuild-backend = 'backend'\nbackend-path = ['.']\n",
			"greeting/backend.py":       fmt.Sprintf("import shutil\ndef build_wheel(to, *_, **__):\n    shutil.copy(%[1]q, to)\n    return %[1]q\n", greetingWheel),
			"greeting/" + greetingWheel: createGreetingWheel(t, "hello"),
		}),
	})
	p := projectFiles{"requirements.txt": "greeting>=1\n", "main.py": "import greeting\ngreeting.greet()\n"}
	r.assertSBOMContains(r.buildAndCheckOutput(r.withSecret(p.commitAsBuildJob(t, `, "secrets": ["netrc"]`), "netrc", packageNetrc),
		"hello"), "pkg:pypi/greeting@1.0")
}

func TestLongGoBundleKeepsPrivateModulesFromOtherRepositories(t *testing.T) {
	t.Parallel()
	const file, code, mod = "example.org/words@v1.0.0/words.go", "package words\n\nconst Hello = \"hello\"\n", "module example.org/words\n"
	var module bytes.Buffer
	z := zip.NewWriter(&module)
	w, _ := z.Create(file)
	io.WriteString(w, code)
	z.Close()
	hash := func(name, text string) string {
		sum, _ := dirhash.Hash1([]string{name}, func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil })
		return sum
	}
	r := newBundleRig(t).withToolchainImage(compile.Go)
	index := r.startPrivatePackageIndex(compile.Go,
		map[string]string{"/example.org/words/@v/v1.0.0.zip": module.String(), "/example.org/words/@v/v1.0.0.mod": mod})
	p := projectFiles{
		"go.mod":  frontModule + "require example.org/words v1.0.0\n",
		"go.sum":  "example.org/words v1.0.0 " + hash(file, code) + "\nexample.org/words v1.0.0/go.mod " + hash("go.mod", mod) + "\n",
		"main.go": "package main\n\nimport \"example.org/words\"\n\nfunc main() { println(words.Hello) }\n",
	}
	netrc := strings.Replace(packageNetrc, "127.0.0.1", strings.TrimPrefix(index, "https://"), 1) // add the port, because Go matches .netrc entries by host:port
	r.buildAndCheckOutput(r.withSecret(p.commitAsBuildJob(t, `, "secrets": ["netrc"]`), "netrc", netrc), "hello")
	r.mustFail(r.withSecret(p.commitAsBuildJob(t, `, "secrets": ["netrc"]`), "netrc", "# no login\n"), schema.OutcomeFailed, builder.ReasonCompile)
}
