package toolchain

import (
	"context"
	"runtime"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Image is a toolchain image that is pinned in the mesh's registry.
type Image struct {
	Name   string // image reference as it appears in the configuration
	Digest string
	Stored string // reference of the image's copy in the mesh's registry
}

func toolchainRepository(language string) string { return "modules/builder/toolchain-" + language }

func pinnedImage(language, name, digest string) Image {
	return Image{Name: name, Digest: digest, Stored: schema.RegistryName + "/" + toolchainRepository(language) + "@" + digest}
}

// Pinned returns the image that the last call of [Container.Version] resolved.
func (c *Container) Pinned() Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	return pinnedImage(c.Language, c.Image, c.digest)
}

// PinFor copies the image that [Container.Version] resolved into the mesh's registry for another platform.
func (c *Container) PinFor(ctx context.Context, platform string) (Image, error) {
	c.mu.Lock()
	reference := c.pinned
	c.mu.Unlock()
	pinned, err := c.Registry.Pin(ctx, reference, platform, toolchainRepository(c.Language))
	return pinnedImage(c.Language, c.Image, pinned.Digest), err
}

// PinOfficial copies Docker Hub's official image for a toolchain version into the mesh's registry. Later
// calls return the same copy.
func PinOfficial(ctx context.Context, client *registry.Client, language, version string) (Image, error) {
	return PinOfficialFor(ctx, client, language, version, "linux/"+runtime.GOARCH)
}

// PinOfficialFor is like [PinOfficial], for any platform.
func PinOfficialFor(ctx context.Context, client *registry.Client, language, version, platform string) (Image, error) {
	name := language
	if language == compile.Go {
		name = "golang"
	}
	name = "docker.io/library/" + name + ":" + compile.Series(language, version)
	pinned, err := client.Pin(ctx, name, platform, toolchainRepository(language))
	return pinnedImage(language, name, pinned.Digest), err
}
