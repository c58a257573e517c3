package toolchain

import (
	"context"
	"runtime"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Image is a toolchain image that is pinned in the mesh's registry.
type Image struct {
	Name   string // image reference as it appears in the configuration
	Digest string // of the image for one platform
	Stored string // reference of the image's copy in the mesh's registry
	// Resolved is the digest that Name resolved to, which may be that of an index. It is empty if the lookup failed,
	// and the last copy is used instead.
	Resolved string
}

func toolchainRepository(language string) string {
	return registry.ToolchainRepositoryPrefix + language
}

// lookupTimeout limits the delay that an unreachable registry adds to a build.
const lookupTimeout = 15 * time.Second

// resolveTag returns the current digest of a toolchain image, or "" if the image is external and the lookup fails.
// Builds then continue with the last copy, so they do not depend on another registry's availability.
func resolveTag(ctx context.Context, client *registry.Client, name string) (string, error) {
	r, err := registry.ParseReference(name)
	switch {
	case err != nil || r.Digest != "":
		return r.Digest, err
	case r.Host == schema.RegistryName:
		return client.ResolveUpstream(ctx, name)
	}
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	digest, _ := client.ResolveUpstream(lookupCtx, name) // if there is no copy either, pinImage fails with the same error
	return digest, ctx.Err()
}

// pinImage copies the image that resolveTag found into the mesh's registry.
func pinImage(ctx context.Context, client *registry.Client, language, name, resolved, platform string) (Image, error) {
	repository := toolchainRepository(language)
	var pinned registry.Image
	var err error
	if resolved == "" || strings.Contains(name, "@") {
		pinned, err = client.Pin(ctx, name, platform, repository)
	} else {
		pinned, err = client.Repin(ctx, name, resolved, platform, repository)
	}
	return Image{Name: name, Digest: pinned.Digest, Stored: schema.RegistryName + "/" + repository + "@" + pinned.Digest, Resolved: resolved}, err
}

// Pinned returns the image that the last call of [Container.Version] resolved.
func (c *Container) Pinned() Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pinned
}

// WithImage pins another image, and returns a toolchain for one build that compiles in it with c's settings and caches. The
// engine gets the image only if [Container.Compile] needs it, and loses it when c next removes its old images.
func (c *Container) WithImage(ctx context.Context, name string) (*Container, error) {
	resolved, err := resolveTag(ctx, c.Registry, name)
	if err != nil {
		return nil, err
	}
	pinned, err := pinImage(ctx, c.Registry, c.Language, name, resolved, "linux/"+runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	return &Container{
		Language: c.Language, Engine: c.Engine, Registry: c.Registry, Owner: c.Owner, Image: name, Proxy: c.Proxy, Private: c.Private,
		CABundle: c.CABundle, Limits: c.Limits, Log: c.Log, pinned: pinned,
	}, nil
}

// PinFor copies the image that [Container.Version] resolved into the mesh's registry for another platform.
func (c *Container) PinFor(ctx context.Context, platform string) (Image, error) {
	return pinImage(ctx, c.Registry, c.Language, c.Image, c.Pinned().Resolved, platform)
}

// PinOfficialFor copies Docker Hub's official image for a toolchain version and platform into the mesh's registry.
func PinOfficialFor(ctx context.Context, client *registry.Client, language, version, platform string) (Image, error) {
	name := langversion.Image(language, compile.Series(language, version))
	resolved, err := resolveTag(ctx, client, name)
	if err != nil {
		return Image{}, err
	}
	return pinImage(ctx, client, language, name, resolved, platform)
}
