package carried

import (
	"context"
	"fmt"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// RegistryReference is the name of the image that the module "registry" runs. Each installation and upgrade
// imports its own mesh-registry under this name.
const RegistryReference = localHost + "/mesh-registry:1"

// Registry returns a function that assembles an image containing only the static mesh-registry executable at
// binaryPath.
func (s System) Registry(binaryPath string) Maker {
	return func(_ context.Context, cache string) (Image, error) {
		text, err := os.ReadFile(binaryPath)
		if err != nil {
			return Image{}, fmt.Errorf("assemble image %s: %w", RegistryReference, err)
		}
		const at = "/mesh-registry"
		return cachedImage(cache, "mesh-registry", string(text), RegistryReference, func(dir string) error {
			t := s.newImageFiles()
			t.addFile(at, binaryPath, 0o755)
			return writeImageLayout(dir, t, v1.Config{Entrypoint: []string{at}})
		})
	}
}
