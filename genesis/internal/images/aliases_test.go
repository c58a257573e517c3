package images

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (f *imageFixture) assertOutput(want string) {
	f.Helper()
	if got := f.out.String(); !strings.Contains(got, want) || (want == "" && got != "") {
		f.Errorf("output = %q, want %q", got, want)
	}
	f.out.Reset()
}

func TestUpgradeMovesServerImagesOnlyWithinTheirSeries(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ module, installed, series, nextSeries string }{
		{"postgres", carried.InstalledPostgres, carried.PostgresReference, postgres17},
		{"broker", carried.InstalledBroker, carried.BrokerReference, "docker.io/library/rabbitmq:4.0-management"},
		{"mesh-redis", "local.mesh/mesh-redis:installed", "local.mesh/mesh-redis:7.0", "local.mesh/mesh-redis:8.0"},
		{"mesh-mysql", "local.mesh/mesh-mysql:installed", "local.mesh/mesh-mysql:10.11", "local.mesh/mesh-mysql:11.8"},
	} {
		f := newImageFixture(t)
		f.importImage(c.series)
		f.markMeshInstalled()
		f.assertOutput("")

		patched, digest := f.newImage(c.series)
		for _, output := range []string{"mesh deploy " + c.module + "\n", ""} {
			f.must(f.importer.Import(t.Context(), f.client, []carried.Image{patched}, false))
			f.assertImageResolvesTo(c.installed, digest)
			f.assertOutput(output)
		}
		for range 2 {
			f.importImage(c.nextSeries)
			f.assertImageResolvesTo(c.installed, digest)
			f.assertOutput("may not read its data")
		}

		own, digest := f.newImage(c.installed)
		_, err := f.client.PushLayout(t.Context(), own.Dir, c.installed)
		f.must(err)
		f.importImage(c.series)
		f.assertImageResolvesTo(c.installed, digest)
		f.assertOutput("an image of your own")
	}
}

func TestInterruptedUpgradeStillMovesAliases(t *testing.T) {
	t.Parallel()
	f := newImageFixture(t)
	f.importer.Offline = true
	f.importImage(postgres17)
	f.markMeshInstalled()
	image, _ := f.newImage(postgres17)
	_, err := f.importer.updateAliases(t.Context(), f.client, image)
	f.must(err)
	f.must(f.importer.Import(t.Context(), f.client, []carried.Image{image}, false))
	next := f.importImage(postgres17)
	f.assertImageResolvesTo(carried.InstalledPostgres, next)
	f.assertImageResolvesTo(postgres17, next)
}

func TestPatchedPostgresImageMakesTheModuleBehind(t *testing.T) {
	f := newImageFixture(t)
	first := f.importImage(carried.PostgresReference)
	f.markMeshInstalled()
	m := reconciletest.New(t, func(c *reconcile.Config) { c.RegistryKey, c.UpstreamInterval = f.store.Key, time.Second })
	m.Uses(reconcile.Registry{URL: f.store.URL, CA: f.store.CA, Fingerprint: f.store.Fingerprint})
	m.Source("postgres", "1")
	m.Hold(reconciletest.Result(reconciletest.Manifest("postgres", "1", func(m *schema.Manifest) {
		server := m.Artifacts["server"]
		server.Kind, server.Upstream = schema.KindUpstream, &schema.BuiltUpstream{Reference: carried.InstalledPostgres, Digest: first}
		m.Artifacts["server"] = server
		reconciletest.Current(m)
	})))
	f.importImage(carried.PostgresReference)
	reconciletest.Until(t, "postgres is behind", func() bool {
		behind := reconciletest.Do(m, api.ModuleBehind, api.None{}).Modules
		return len(behind) == 1 && behind[0].Reasons[0].Code == catalogue.UpstreamMoved
	})
}
