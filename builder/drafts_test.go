package builder_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/internal/carriedtest"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/test/guest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// webImages holds the settings of the official images that the drafts below use.
var webImages = map[string]v1.Config{
	"docker.io/library/php:8.6-apache": {
		Cmd: []string{"apache2-foreground"}, StopSignal: "SIGWINCH", WorkingDir: "/var/www/html",
		Env: []string{"PHP_INI_DIR=/usr/local/etc/php", "PHPRC=/usr/local/etc/php", "PHP_INI_SCAN_DIR=:/usr/local/etc/php/conf.d"},
	},
	"docker.io/library/composer:2":   {},
	"ghcr.io/gohugoio/hugo:v0.164.0": {User: "nobody", WorkingDir: "/project"},
	"docker.io/library/nginx:stable": {Cmd: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT"},
}

func (r *testRig) importWebImages() {
	layer, err := tarball.LayerFromFile(guest.WebBase(r.t))
	noError(r.t, err)
	for reference, config := range webImages {
		config.Env = append(config.Env, "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
		image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
			OS: "linux", Architecture: strings.TrimPrefix(platform, "linux/"), Config: config, RootFS: v1.RootFS{Type: "layers"},
		})
		noError(r.t, err)
		image, err = mutate.AppendLayers(image, layer)
		noError(r.t, err)
		dir, err := layout.Write(r.t.TempDir(), empty.Index)
		noError(r.t, err)
		noError(r.t, dir.AppendImage(image))
		carriedtest.Import(r.t, r.registry, carried.Image{Reference: reference, Dir: string(dir)})
	}
}

// buildDraft builds the module that `mesh launch` proposes, and loads its image into the engine.
func (r *testRig) buildDraft(files projectFiles) (tag string) {
	r.t.Helper()
	repo := testenv.Git(r.t)
	for name, text := range files {
		repo.Write(name, text)
	}
	proposal, err := project.ProposeDirectory(r.t.Context(), project.Options{Rules: inspect.Rules{}, Dir: repo.Dir}, "m")
	noError(r.t, err)
	for name, text := range proposal.Files {
		repo.Write(name, string(text))
	}
	repo.Commit("Launch")
	result := r.mustBuild(schema.Job{Repository: repo.URL(), URL: "https://m.example.org"})
	return r.loadImageForTest("modules/m/server@" + serverImage(result))
}

// awaitResponse returns the status and body of a container's first response.
func awaitResponse(t testing.TB, url string) string {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var response *http.Response
	testenv.Eventually(t, buildertest.Patience, "a response from "+url, func() bool {
		response, _ = client.Get(url)
		return response != nil
	})
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	noError(t, err)
	return response.Status + ": " + strings.TrimSpace(string(body))
}

const phpWorker = `<?php
$stop = false;
pcntl_async_signals(true);
pcntl_signal(SIGTERM, function () use (&$stop) { $stop = true; });
echo "started\n";
while (!$stop) { usleep(10000); }
echo "finished\n";`

func TestLongGeneratedDockerfilesServe(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t)).withNetworkedBuildKit(testenv.BuildKit(t))
	r.importWebImages()
	for name, c := range map[string]struct {
		files projectFiles
		pages map[string]string // the start of each path's response
	}{
		"PHP": {
			files: projectFiles{"index.php": `<?php echo $_ENV['GREETING'], ' ', ini_get('upload_max_filesize');`, ".env": "KEY=private"},
			pages: map[string]string{"/": "200 OK: hello 64M", "/.env": "404", "/module.json": "404"},
		},
		"Composer": {
			files: projectFiles{
				"composer.json":    `{"autoload": {"psr-4": {"App\\": "src/"}}, "repositories": {"packagist.org": false}}`,
				"src/Page.php":     `<?php namespace App; class Page { const TEXT = 'loaded'; }`,
				"public/index.php": `<?php require __DIR__.'/../vendor/autoload.php'; echo App\Page::TEXT, ' ', $_ENV['GREETING'];`,
			},
			pages: map[string]string{"/": "200 OK: loaded hello", "/src/Page.php": "404"},
		},
		"Hugo": {
			files: projectFiles{
				"hugo.toml": `title = "Notes"`, "content/first.md": "---\ntitle: First\n---\n",
				"layouts/index.html": "{{ .Site.Title }} at {{ .Site.BaseURL }}", "layouts/_default/single.html": "{{ .Title }}",
			},
			pages: map[string]string{"/": "200 OK: Notes at https://m.example.org/", "/first/": "200 OK: First", "/missing": "404"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r.t = t
			tag := r.buildDraft(c.files)
			address := r.containerAddress(r.startContainer("--env", "GREETING=hello", tag))
			for path, want := range c.pages {
				if got := awaitResponse(t, "http://"+address+path); !strings.HasPrefix(got, want) {
					t.Errorf("response to %s = %q, want %q", path, got, want)
				}
			}
		})
	}
	t.Run("PHP worker", func(t *testing.T) {
		r.t = t
		tag := r.buildDraft(projectFiles{"index.php": "", "worker.php": phpWorker, "Procfile": "worker: php worker.php\n"})
		id := r.startContainer("--stop-signal", "SIGTERM", tag, "php", "worker.php")
		testenv.Eventually(t, buildertest.Patience, "the worker's output", func() bool { return r.docker("logs", id) != "" })
		r.docker("stop", id)
		if got, want := r.docker("logs", id), "started\nfinished"; got != want {
			t.Errorf("log = %q, want %q", got, want)
		}
	})
}
