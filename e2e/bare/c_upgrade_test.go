package bare

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/registry"
)

// installer writes to the mesh's registry as the installer did, which carried images in.
func (m machine) installer() *registry.Client {
	m.Helper()
	key, err := reconcile.ReadKey(m.m1.Path(installation + "/genesis/keys/signing-registry.pem"))
	if err != nil {
		m.Fatal(err)
	}
	return m.registry(registry.SignToken(key, registry.Claims{
		IssuedAt: time.Now(), Access: []registry.Access{{Repository: "*", Actions: []string{registry.ActionPull, registry.ActionPush}}},
	}))
}

// release carries in what comes after the image that was carried: the same with another label.
func (m machine) release(reference string) (digest string) {
	m.Helper()
	must := func(err error) {
		m.Helper()
		if err != nil {
			m.Fatal(err)
		}
	}
	images, err := carried.ReadIndex(m.m1.Path(carriedTo + "/carried"))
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
	pushed, err := m.installer().PushLayout(m.Context(), dir, reference)
	must(err)
	return pushed.Digest
}

// A new release of what the whole mesh stands on is built, and pushed by the controller that stands on
// it: the host alone replaces the server, and the mesh goes on with its data.
func TestS1_151_PostgreSQLAndBrokerAreUpgradedByBuildAndPush(t *testing.T) {
	m := theMachine(t)
	m.mesh("assign", "controller", "--node", "n1", "--set", "upstream-interval=1s")
	m.mesh("push", "n1", "-y")
	released := map[string]string{"postgres": m.release(carried.InstalledPostgres), "broker": m.release(carried.InstalledBroker)}
	m.until("both are behind", func() bool {
		behind := m.mesh("behind")
		return strings.Contains(behind, "postgres ") && strings.Contains(behind, "broker ")
	})
	m.mesh("build", "--behind")
	before := m.servers()
	began := time.Now()
	m.mesh("push", "n1", "-y")
	t.Logf("replaced in %s", time.Since(began).Round(100*time.Millisecond))
	now := m.servers()
	for module, digest := range released {
		if strings.Contains(before, digest) || !strings.Contains(now, "/"+module+"/server@"+digest) {
			t.Errorf("%s was released as %s, and there ran\n%s\nand run\n%s", module, digest, before, now)
		}
	}
	m.until("the builder takes work again", func() bool { return strings.Contains(m.mesh("status"), "taking work") })
	if proved := m.proved(); len(proved) != 6 {
		t.Errorf("proved are %v", proved)
	}
}

func TestAirGappedUpgradeKeepsTheServersImages(t *testing.T) {
	m := theMachine(t)
	want := m.release(carried.InstalledPostgres)
	if out, err := m.genesis("upgrade"); err != nil {
		t.Fatalf("upgrade: %v\n%s", err, out)
	}
	if got, err := m.installer().ResolveUpstream(t.Context(), carried.InstalledPostgres); got != want {
		t.Errorf("%s = %s, %v, want %s", carried.InstalledPostgres, got, err, want)
	}
	m.buildDockerfile("upgraded")
}

// servers are the images that run.
func (m machine) servers() string {
	m.Helper()
	out, err := m.m1.Command(m.Context(), "sh", "-c", "docker inspect --format '{{.Config.Image}}' $(docker ps -q)").Output()
	if err != nil {
		m.Fatal(err)
	}
	return string(out)
}
