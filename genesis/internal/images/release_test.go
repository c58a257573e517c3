package images

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/split"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

const (
	optionalImage = "local.mesh/mesh-redis:installed"
	goModule      = gitserve.GoProxy + "/example.org/large/@v/v1.0.0.zip"
	platform      = "linux/" + runtime.GOARCH
)

// releaseFixture is an installation, and a served release with one optional image and one large Go module.
type releaseFixture struct {
	*imageFixture
	dirs      split.Directories
	image     carried.Image
	content   []byte
	downloads atomic.Int32
	damaged   atomic.Bool
}

func newReleaseFixture(t *testing.T, deferred bool) *releaseFixture {
	f := &releaseFixture{imageFixture: newImageFixture(t), content: make([]byte, 300<<10)}
	f.dirs = split.Directories{Carried: t.TempDir(), Optional: t.TempDir(), Release: t.TempDir()}
	_, err := rand.Read(f.content)
	file := filepath.Join(f.dirs.Carried, goModule)
	f.must(errors.Join(err, fsutil.WriteFile(file, f.content, 0o600)))
	f.image, err = carried.Registry(file)(t.Context(), f.dirs.Carried)
	f.image.Reference = "local.mesh/mesh-redis:8.0"
	f.must(errors.Join(err, carried.WriteIndex(f.dirs.Carried, []carried.Image{f.image}), f.dirs.Split(), registry.CheckLayout(f.image.Dir)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.downloads.Add(1)
		content, err := os.ReadFile(filepath.Join(f.dirs.Release, filepath.Base(r.URL.Path)))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		if f.damaged.Load() {
			content[100]++
		}
		_, _ = io.Copy(w, bytes.NewReader(content))
	}))
	t.Cleanup(server.Close)
	f.importer.Release = Release{URL: server.URL, Defer: deferred}
	f.must(f.importAll())
	return f
}

func (f *releaseFixture) importAll() error {
	return errors.Join(f.importer.Import(f.Context(), f.client, []carried.Image{f.image}, false), f.importer.ImportGoModules(f.Context(), f.dirs.Carried))
}

func (f *releaseFixture) assertDownloads(want int32) {
	f.Helper()
	if got := f.downloads.Swap(0); got != want {
		f.Errorf("%d downloads, want %d", got, want)
	}
}

// useImage resolves the image and copies it by digest, as a build does, and pulls the copy.
func (f *releaseFixture) useImage(client *registry.Client) error {
	digest, err := client.ResolveUpstream(f.Context(), optionalImage)
	f.must(err)
	repository := registry.ToolchainRepositoryPrefix + "go"
	if _, err := client.Repin(f.Context(), optionalImage, digest, platform, repository); err != nil {
		return err
	}
	return errors.Join(registrytest.Pull(f.Context(), client, repository, digest), f.findProgram(client))
}

func (f *releaseFixture) findProgram(client *registry.Client) error {
	var names []string
	_, err := client.WalkImage(f.Context(), optionalImage, platform, func(name string) { names = append(names, name) })
	if got := strings.Join(names, " "); got != "/mesh-registry" {
		f.Errorf("the image's files = %q, want /mesh-registry", got)
	}
	return err
}

func (f *releaseFixture) assertGoModuleStatus(want int) {
	f.Helper()
	handler := gitserve.Handler{Root: f.importer.Layout.NodePath(layout.Repositories), Downloads: f.importer.Layout.TempDir()}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequestWithContext(f.Context(), http.MethodGet, "/"+goModule, nil))
	if response.Code != want || bytes.Equal(response.Body.Bytes(), f.content) != (want == http.StatusOK) {
		f.Errorf("the Go proxy returned %d with %d bytes, want %d", response.Code, response.Body.Len(), want)
	}
}

func TestOptionalFilesAreDownloadedOnceOnFirstUse(t *testing.T) {
	t.Parallel()
	f := newReleaseFixture(t, true)
	_, err := f.client.ResolveUpstream(t.Context(), optionalImage)
	f.must(errors.Join(err, f.importAll()))
	if mappings, err := f.client.Mappings(t.Context()); err != nil || len(mappings) != 2 {
		t.Errorf("mappings = %v, %v; want the image's two names", mappings, err)
	}
	if defers, err := DefersDownloads(f.importer.Layout); err != nil || !defers {
		t.Errorf("DefersDownloads = %v, %v; want true", defers, err)
	}
	f.assertDownloads(0)
	for _, want := range []int32{2, 0} {
		f.must(f.useImage(f.client))
		f.assertGoModuleStatus(http.StatusOK)
		f.assertDownloads(want)
	}
}

func TestDamagedReleaseIsRefusedUntilTheCompletePackageIsImported(t *testing.T) {
	t.Parallel()
	f := newReleaseFixture(t, true)
	digest, err := f.client.ResolveUpstream(t.Context(), optionalImage)
	f.must(err)
	f.damaged.Store(true)
	f.assertGoModuleStatus(http.StatusNotFound)
	if err := f.useImage(f.client); !errors.Is(err, releasefile.ErrUnusable) || !strings.Contains(err.Error(), "mesh-genesis-complete") {
		t.Errorf("error = %v, want an unusable file and the remedy", err)
	}
	f.must(errors.Join(fsutil.CopyTree(f.dirs.Optional, f.dirs.Carried), f.importAll(), f.useImage(f.client)))
	f.assertImageResolvesTo(optionalImage, digest)
	f.assertGoModuleStatus(http.StatusOK)
}

func TestCompleteMeshDownloadsOnlyMissingFilesDuringTheImport(t *testing.T) {
	t.Parallel()
	f := newReleaseFixture(t, false)
	f.assertDownloads(2)
	f.must(errors.Join(f.importAll(), f.useImage(f.client)))
	f.assertGoModuleStatus(http.StatusOK)
	f.assertDownloads(0)
}

func TestRestoreKeepsAnImageDeferredAndPrefersTheNewRelease(t *testing.T) {
	t.Parallel()
	f, next := newReleaseFixture(t, true), newReleaseFixture(t, true)
	for restored, want := range map[*registry.Client]int32{registrytest.Start(t).Client(t): 1, next.client: 0} {
		f.must(f.client.NewPacker(func(piece registry.Piece, content io.Reader) error {
			return restored.Unpack(t.Context(), piece, func() (io.ReadCloser, error) { return io.NopCloser(content), nil })
		}).Mapping(t.Context(), optionalImage))
		f.assertDownloads(0)
		f.must(f.useImage(restored))
		f.assertDownloads(want)
	}
}
