package genesis

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	ocilayout "github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

const postgres17 = "docker.io/library/postgres:17"

// imageFixture is an installation with a registry and nothing else.
type imageFixture struct {
	*testing.T
	in     *Installer
	client *registry.Client
	out    bytes.Buffer
}

func newImageFixture(t *testing.T) *imageFixture {
	f := &imageFixture{T: t, client: registrytest.Start(t).Client(t)}
	f.in = &Installer{Dir: t.TempDir(), Out: &f.out}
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
	f.must(f.in.importImages(f.Context(), f.client, []carried.Image{image}, false))
	return digest
}

func (f *imageFixture) markRunning() {
	f.must(errors.Join(writeFile(f.in.handOverFile(), nil, 0o600), writeFile(f.in.hostLayout().ConfigFile(), nil, 0o600)))
}

// wantMapping checks the digest that name resolves to; "" means that it is not mapped.
func (f *imageFixture) wantMapping(name, digest string) {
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
	online.wantMapping("local.mesh/postgres:17", digest)
	online.wantMapping(carried.InstalledPostgres, digest)
	online.wantMapping(postgres17, "")

	offline := newImageFixture(t)
	offline.in.Offline = true
	offline.wantMapping(postgres17, offline.importImage(postgres17))
	offline.wantMapping(carried.PostgresReference, "")
}

func TestUpgradeKeepsMappingsAndTheServersImage(t *testing.T) {
	t.Parallel()
	f := newImageFixture(t)
	image, before := f.newImage(carried.PostgresReference)
	_, err := f.client.PushLayout(t.Context(), image.Dir, image.Reference) // as the previous release did
	f.must(err)
	f.markRunning()
	for _, reference := range []string{postgres17, carried.PostgresReference} {
		f.importImage(reference)
		f.wantMapping(carried.PostgresReference, before)
		f.wantMapping(carried.InstalledPostgres, before)
		f.wantMapping(postgres17, "")
	}
}

func TestRestoreDoesNotChangeTheServersMajorVersion(t *testing.T) {
	t.Parallel()
	original, restored := newImageFixture(t), newImageFixture(t)
	original.importImage(carried.PostgresReference)
	record, err := os.ReadFile(original.in.layout().path(imageRecordFile))
	restored.must(errors.Join(err, writeFile(restored.in.layout().path(imageRecordFile), record, 0o600)))

	restored.importImage(postgres17)
	restored.wantMapping(carried.InstalledPostgres, "")
	if out := restored.out.String(); !strings.Contains(out, "mesh registry import") {
		t.Errorf("output = %q, want a warning with the remedy", out)
	}
	restored.wantMapping(carried.InstalledPostgres, restored.importImage(carried.PostgresReference))
}

func TestNewBuilderGetsTheMachinesSettingsAndToolchains(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HTTPS_PROXY", "proxy.test:3128")
	t.Setenv("npm_config_registry", "https://npm.test/")
	in := &Installer{toolchains: map[string]string{"node": "local.mesh/node:18", "rust": "local.mesh/rust:1.63"}}
	got := in.initialSettings(t.Context(), builderModule)
	for name, want := range map[string]string{
		"network": "on", "http-proxy": "http://proxy.test:3128", "npm-registry": "https://npm.test/",
		"toolchain-node": "local.mesh/node:18", "toolchain-rust": "local.mesh/rust:1.63",
	} {
		if got[name] != want {
			t.Errorf("%s = %q, want %q", name, got[name], want)
		}
		if _, reset := in.machineSettings()[builderModule][name]; reset {
			t.Errorf("a restore would overwrite %s", name)
		}
	}
}

func TestUpgradeAdvisesReplacingAnOlderGo(t *testing.T) {
	t.Parallel()
	for have, want := range map[string]bool{"go1.26.2": true, "": true, "go1.26.8": false, "go1.26.10": false} {
		advice := toolchainAdvice(have, "go1.26.8", "n1", "image")
		if strings.Contains(advice, "--set toolchain-go=image && mesh push n1") != want {
			t.Errorf("advice for %q = %q, want a command: %v", have, advice, want)
		}
	}
}

func TestURLsWithCredentialsAreNotAdopted(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HTTPS_PROXY", "user:hidden@proxy.test:3128")
	t.Setenv("PIP_INDEX_URL", "https://hidden@pip.test/simple")
	t.Setenv("npm_config_registry", "https://npm.test/@scope/")
	var out strings.Builder
	in := &Installer{Node: "n1", Out: &out}
	got := in.initialSettings(t.Context(), builderModule)
	got["go-proxy"] = in.urlForSetting(builderModule, "go-proxy", "https://a.test/go,https://user:hidden@b.test")
	for _, name := range []string{"http-proxy", "python-index", "go-proxy"} {
		if got[name] != "" || !strings.Contains(out.String(), "mesh assign builder --node n1 --set "+name+"=URL") {
			t.Errorf("%s = %q, output = %q; want no value and the command", name, got[name], out.String())
		}
	}
	if got["npm-registry"] == "" || strings.Contains(out.String(), "hidden") {
		t.Errorf("settings = %v, output = %q; want npm-registry and no credentials", got, out.String())
	}
}
