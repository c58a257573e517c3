package images

import (
	"testing"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func TestRestoredServerGetsItsImageFromItsBuild(t *testing.T) {
	t.Parallel()
	f := newImageFixture(t)
	image, digest := f.newImage(carried.PostgresReference)
	repository := registry.ImageRepository("postgres", "server")
	pushed, err := f.client.PushImageLayout(t.Context(), repository, image.Dir)
	f.must(err)
	manifest := reconciletest.Manifest("postgres", "1", nil)
	manifest.Artifacts["server"] = schema.Built{
		Kind: schema.KindUpstream, Digest: pushed.Digest, Upstream: &schema.BuiltUpstream{Reference: carried.InstalledPostgres, Digest: digest},
	}
	server := Server{Name: carried.InstalledPostgres, Current: image.LocalName()}
	f.must(server.RecoverFromBuild(t.Context(), f.client, manifest))
	f.assertImageResolvesTo(server.Name, digest)
	f.assertImageResolvesTo(server.Current, digest)
}
