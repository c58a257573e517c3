package images

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	ocilayout "github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

const postgres17 = "docker.io/library/postgres:17"

// imageFixture is an installation with a registry and nothing else.
type imageFixture struct {
	*testing.T
	importer Importer
	store    *registrytest.Registry
	client   *registry.Client
	out      bytes.Buffer
}

func newImageFixture(t *testing.T) *imageFixture {
	f := &imageFixture{T: t, store: registrytest.Start(t)}
	f.client = f.store.Client(t)
	f.importer = Importer{Layout: layout.Layout{Dir: t.TempDir()}, Out: &f.out}
	return f
}

func (f *imageFixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *imageFixture) newImage(reference string) (carried.Image, string) {
	f.Helper()
	image, err := random.Image(16, 1)
	f.must(err)
	dir, err := ocilayout.Write(f.TempDir(), empty.Index)
	f.must(errors.Join(err, dir.AppendImage(image)))
	digest, err := image.Digest()
	f.must(err)
	return carried.Image{Reference: reference, Dir: string(dir)}, digest.String()
}

// importImage imports a new image and returns its digest.
func (f *imageFixture) importImage(reference string) string {
	f.Helper()
	image, digest := f.newImage(reference)
	f.must(f.importer.Import(f.Context(), f.client, []carried.Image{image}, false))
	return digest
}

func (f *imageFixture) markMeshInstalled() {
	f.must(errors.Join(fsutil.WriteFile(f.importer.Layout.HandOverFile(), nil, 0o600), fsutil.WriteFile(f.importer.Layout.Host().ConfigFile(), nil, 0o600)))
}

// assertImageResolvesTo checks that an image name resolves to digest in the registry. An empty digest means
// that the name must not resolve.
func (f *imageFixture) assertImageResolvesTo(name, digest string) {
	f.Helper()
	got := ""
	mapped, err := f.client.IsCarried(f.Context(), name)
	if mapped {
		got, err = f.client.ResolveUpstream(f.Context(), name)
	}
	if got != digest || err != nil {
		f.Errorf("%s = %q, %v, want %q", name, got, err, digest)
	}
}

func TestPublicNamesAreMappedOnlyOffline(t *testing.T) {
	t.Parallel()
	online := newImageFixture(t)
	digest := online.importImage(postgres17)
	online.assertImageResolvesTo("local.mesh/postgres:17", digest)
	online.assertImageResolvesTo(carried.InstalledPostgres, digest)
	online.assertImageResolvesTo(postgres17, "")

	offline := newImageFixture(t)
	offline.importer.Offline = true
	offline.assertImageResolvesTo(postgres17, offline.importImage(postgres17))
	offline.assertImageResolvesTo(carried.PostgresReference, "")
}

func TestUpgradeKeepsMappingsAndTheServersImage(t *testing.T) {
	t.Parallel()
	f := newImageFixture(t)
	image, before := f.newImage(carried.PostgresReference)
	_, err := f.client.PushLayout(t.Context(), image.Dir, image.Reference) // older installers uploaded images directly under their public names
	f.must(err)
	f.markMeshInstalled()
	for _, reference := range []string{postgres17, carried.PostgresReference} {
		f.importImage(reference)
		f.assertImageResolvesTo(carried.PostgresReference, before)
		f.assertImageResolvesTo(carried.InstalledPostgres, before)
		f.assertImageResolvesTo(postgres17, "")
	}
}

func TestRestoreDoesNotChangeTheServersMajorVersion(t *testing.T) {
	t.Parallel()
	original, restored := newImageFixture(t), newImageFixture(t)
	original.importImage(carried.PostgresReference)
	record, err := os.ReadFile(original.importer.Layout.Path(layout.ImageRecordFile))
	restored.must(errors.Join(err, fsutil.WriteFile(restored.importer.Layout.Path(layout.ImageRecordFile), record, 0o600)))

	restored.importImage(postgres17)
	restored.assertImageResolvesTo(carried.InstalledPostgres, "")
	if out := restored.out.String(); !strings.Contains(out, "mesh registry import") {
		t.Errorf("output = %q, want a warning with the remedy", out)
	}
	restored.assertImageResolvesTo(carried.InstalledPostgres, restored.importImage(carried.PostgresReference))
}
