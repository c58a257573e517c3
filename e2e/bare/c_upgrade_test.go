package bare

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/registry"
)

// installerRegistryClient returns a registry client that, like the installer's, can push to any repository.
func (m machine) installerRegistryClient() *registry.Client {
	m.Helper()
	key, err := reconcile.ReadKey(m.m1.Path(installation + "/genesis/keys/signing-registry.pem"))
	if err != nil {
		m.Fatal(err)
	}
	return m.registryClient(registry.SignToken(key, registry.Claims{
		IssuedAt: time.Now(), Access: []registry.Access{{Repository: "*", Actions: []string{registry.ActionPull, registry.ActionPush}}},
	}))
}

// publishNewImageVersion simulates a new release of a carried image by importing it with a different label.
func (m machine) publishNewImageVersion(reference string) (digest string) {
	m.Helper()
	must := func(err error) {
		m.Helper()
		if err != nil {
			m.Fatal(err)
		}
	}
	images, err := carried.ReadIndex(m.m1.Path(carriedDir + "/carried"))
	must(err)
	at := slices.IndexFunc(images, func(i carried.Image) bool { return i.InstalledName() == reference })
	from, err := layout.ImageIndexFromPath(images[at].Dir)
	must(err)
	manifest, err := from.IndexManifest()
	must(err)
	image, err := from.Image(manifest.Manifests[0].Digest)
	must(err)
	file, err := image.ConfigFile()
	must(err)
	file = file.DeepCopy()
	file.Config.Labels = map[string]string{"released": time.Now().Format(time.RFC3339Nano)}
	next, err := mutate.ConfigFile(image, file)
	must(err)
	dir := m.TempDir()
	to, err := layout.Write(dir, empty.Index)
	must(err)
	must(to.AppendImage(next))
	pushed, err := m.installerRegistryClient().PushLayout(m.Context(), dir, reference)
	must(err)
	return pushed.Digest
}

// The controller cannot work while PostgreSQL or the broker is down, so the host must upgrade both servers on
// its own, and preserve their data.
func TestPostgresAndBrokerUpgradeByBuildAndPush(t *testing.T) {
	m := sharedMachine(t)
	m.runMesh("assign", "controller", "--node", "n1", "--set", "upstream-interval=1s")
	m.runMesh("push", "n1", "-y")
	released := map[string]string{"postgres": m.publishNewImageVersion(carried.InstalledPostgres), "broker": m.publishNewImageVersion(carried.InstalledBroker)}
	m.waitFor("postgres and broker are behind", func() bool {
		behind := m.runMesh("behind")
		return strings.Contains(behind, "postgres ") && strings.Contains(behind, "broker ")
	})
	m.runMesh("build", "--behind")
	before := m.runningImages()
	start := time.Now()
	m.runMesh("push", "n1", "-y")
	t.Logf("replaced in %s", time.Since(start).Round(100*time.Millisecond))
	now := m.runningImages()
	for module, digest := range released {
		if strings.Contains(before, digest) || !strings.Contains(now, "/"+module+"/server@"+digest) {
			t.Errorf("%s: want image %s only after the push; before:\n%s\nafter:\n%s", module, digest, before, now)
		}
	}
	m.waitFor("the builder reconnects", func() bool { return strings.Contains(m.runMesh("status"), "  connected  ") })
	if verified := m.verifiedComponents(); len(verified) != 6 {
		t.Errorf("verified components = %v, want 6", verified)
	}
}

func TestAirGappedUpgradeKeepsTheServersImages(t *testing.T) {
	m := sharedMachine(t)
	want := m.publishNewImageVersion(carried.InstalledPostgres)
	if out, err := m.runGenesis("upgrade"); err != nil {
		t.Fatalf("upgrade: %v\n%s", err, out)
	}
	if got, err := m.installerRegistryClient().ResolveUpstream(t.Context(), carried.InstalledPostgres); got != want {
		t.Errorf("%s = %s, %v, want %s", carried.InstalledPostgres, got, err, want)
	}
	m.commitAndBuildDockerfileModule("upgraded")
}

// runningImages returns the images of the running containers, one per line.
func (m machine) runningImages() string {
	m.Helper()
	out, err := m.m1.Command(m.Context(), "sh", "-c", "docker inspect --format '{{.Config.Image}}' $(docker ps -q)").Output()
	if err != nil {
		m.Fatal(err)
	}
	return string(out)
}
