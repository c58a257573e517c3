package builder_test

import (
	"archive/tar"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const staticFields = `, "language": "static"`

// newStaticServerJob returns a job for the shipped ingress module, reduced to the server of static sites.
func newStaticServerJob(t *testing.T) schema.Job {
	t.Helper()
	p := projectFiles{"go.mod": "module github.com/mesh-control/mesh\n\ngo 1.26\n"}
	for _, name := range []string{"staticsite.go", "handler.go", "mesh-static/main.go"} {
		text, err := os.ReadFile("../internal/build/staticsite/" + name)
		noError(t, err)
		p["internal/build/staticsite/"+name] = string(text)
	}
	text, err := os.ReadFile("../modules/ingress/module.json")
	noError(t, err)
	shipped, err := schema.ParseModule("module.json", text)
	noError(t, err)
	delete(shipped.Artifacts, "program")
	text, err = json.Marshal(schema.Module{Name: shipped.Name, Artifacts: shipped.Artifacts})
	noError(t, err)
	p["module.json"] = string(text)
	return p.commitAsBuildJob(t, "")
}

// readSiteImage returns the regular files in one platform's image of the bundle "app".
func (r *testRig) readSiteImage(result schema.Result, platform string) map[string]string {
	r.t.Helper()
	stored, err := r.client.ReadImage(r.t.Context(), registry.ImageRepository("m", "app"), result.Manifest.Artifacts["app"].Image, platform)
	noError(r.t, err)
	image := &pulledImage{files: map[string]string{}, headers: map[string]*tar.Header{}}
	for _, layer := range stored.Layers {
		body, _, err := r.client.Blob(r.t.Context(), layer.Repository, layer.Digest)
		noError(r.t, err)
		image.readLayer(r.t, body)
	}
	maps.DeleteFunc(image.files, func(name, _ string) bool { return image.headers[name].Typeflag != tar.TypeReg })
	return image.files
}

func TestStaticSiteNeedsOnlyTheIngressBuild(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	job := withTargets(projectFiles{
		"index.html": "hello", "app.3f2a9c1d.js": "", ".well-known/a": "", ".env": "", "sub/.hidden/b": "", "prod.env": "",
	}.commitAsBuildJob(t, staticFields+`, "fallback": "index.html"`), platform, foreignPlatform)
	r.Toolchains[compile.Go] = archWriter{}
	if failed := r.mustFail(job, schema.OutcomeFailed, builder.ReasonUnpublished); !strings.HasPrefix(failed.Error.Remedy, "mesh build ingress") {
		t.Errorf("remedy = %q, want it to build the ingress", failed.Error.Remedy)
	}
	server := newStaticServerJob(t)
	r.mustBuild(withTargets(server, platform))
	if got := r.mustBuild(job).Manifest.Artifacts["app"].Platforms; !slices.Equal(got, []string{platform}) {
		t.Errorf("platforms = %q, want only the server's", got)
	}
	r.mustFail(withTargets(job, foreignPlatform), schema.OutcomeFailed, builder.ReasonUnpublished)
	r.mustBuild(withTargets(server, platform, foreignPlatform))

	r.Toolchains, job.Verify = nil, true
	result := r.mustBuild(job)
	if !result.Reproducible["app"].Same {
		t.Errorf("reproduction = %+v, want the same digests", result.Reproducible)
	}
	for platform, arch := range map[string]string{platform: runtime.GOARCH, foreignPlatform: "loong64"} {
		want := map[string]string{
			"app": arch, "site/index.html": "hello", "site/app.3f2a9c1d.js": "", "site/.well-known/a": "",
			"site.json": `{"fallback":"index.html","immutable":["app.3f2a9c1d.js"]}`,
		}
		if got := r.readSiteImage(result, platform); !maps.Equal(got, want) {
			t.Errorf("files for %s = %q, want %q", platform, got, want)
		}
	}
	m := result.Manifest
	if recipe.ForRebuild(m, nil) != m.Recipe || recipe.ForRebuild(m, map[string]string{recipe.StaticServer: "next"}) == m.Recipe {
		t.Errorf("artifacts = %+v, want the site to be behind only after the server changes", m.Artifacts)
	}
	for _, fields := range []string{`, "fallback": ".env"`, `, "output": "dist"`, `, "files": ["index.html"]`} {
		r.mustFail(projectFiles{"index.html": "", ".env": ""}.commitAsBuildJob(t, staticFields+fields), schema.OutcomeFailed, compile.ReasonSource)
	}
}

func TestLongStaticSiteServesTheOutputOfItsScript(t *testing.T) {
	t.Parallel()
	r := newBundleRig(t)
	if r.Toolchains[compile.Node] == nil {
		t.Skip("node is not installed")
	}
	r.mustBuild(newStaticServerJob(t))
	result := r.mustBuild(projectFiles{
		"package.json": `{"scripts": {"build": "node build.js"}}`, "index.html": "source",
		"build.js": `const fs = require("fs"); fs.mkdirSync("dist"); fs.writeFileSync("dist/index.html", "built")`,
	}.commitAsBuildJob(t, staticFields))
	names := slices.Sorted(maps.Keys(r.readSiteImage(result, platform)))
	if want := []string{"mesh-static", "site.json", "site/index.html"}; !slices.Equal(names, want) {
		t.Errorf("files = %q, want %q", names, want)
	}
	if got := recipe.ForRebuild(result.Manifest, nil); got != result.Manifest.Recipe {
		t.Errorf("the controller's recipe = %s, want %s", got, result.Manifest.Recipe)
	}

	tag := r.loadImageForTest("modules/m/app@" + result.Manifest.Artifacts["app"].Image)
	id := r.startContainer("--read-only", "--user", "65532:65532", tag)
	address := r.containerAddress(id)
	var response *http.Response
	testenv.Eventually(t, buildertest.Patience, "the site's server", func() bool {
		response, _ = (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + address + ":8080/")
		return response != nil
	})
	defer response.Body.Close()
	if page, _ := io.ReadAll(response.Body); string(page) != "built" || response.Header.Get("ETag") == "" {
		t.Errorf("page = %q, headers %v; want the built page with an ETag", page, response.Header)
	}
	r.docker("stop", id)
	if r.docker("wait", id) != "0" {
		t.Errorf("the server did not stop cleanly: %s", r.docker("logs", id))
	}
}
