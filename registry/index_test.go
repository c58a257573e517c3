package registry_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestPushLayoutPlatformKeepsOtherPlatforms(t *testing.T) {
	t.Parallel()
	const name = "local.mesh/tool:1"
	ctx, client := t.Context(), registrytest.Start(t).Client(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newLayout := func(platform, content string) (dir, digest string) {
		dir, layer := t.TempDir(), filepath.Join(t.TempDir(), "layer")
		check(os.WriteFile(layer, []byte(content), 0o600))
		image, err := client.BundleImage(ctx, dir, registry.BundleImage{
			Platform: platform, Layer: layer, Digest: schema.Digest([]byte(content)), Size: int64(len(content)),
		})
		check(err)
		return dir, image.Digest
	}
	amd, amdDigest := newLayout("linux/amd64", "first")
	check(client.PushLayoutPlatform(ctx, amd, name))
	if got, err := client.ResolveUpstream(ctx, name); err != nil || got != amdDigest {
		t.Errorf("digest = %s, %v, want the image's own, %s", got, err, amdDigest)
	}
	if _, err := client.Pin(ctx, name, "linux/arm64", "modules/builder/tool"); !errors.Is(err, registry.ErrNoPlatform) {
		t.Errorf("Pin for another platform = %v, want ErrNoPlatform", err)
	}

	arm, armDigest := newLayout("linux/arm64", "other")
	both := t.TempDir()
	_, err := registry.MergeLayouts(both, []string{amd, arm})
	check(err)
	_, err = client.PushLayout(ctx, both, name)
	check(err)
	upgraded, upgradedDigest := newLayout("linux/amd64", "second")
	check(client.PushLayoutPlatform(ctx, upgraded, name))
	var got []string
	for _, platform := range []string{"linux/amd64", "linux/arm64"} {
		image, err := client.Pin(ctx, name, platform, "modules/builder/tool")
		check(err)
		got = append(got, image.Digest)
	}
	if want := []string{upgradedDigest, armDigest}; !slices.Equal(got, want) {
		t.Errorf("images = %v, want %v", got, want)
	}
}
