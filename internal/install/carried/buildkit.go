package carried

import (
	"context"
	"io"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
)

// BuildKitReference is the name of the image from which builders get the buildkitd program. The image is
// always assembled locally and exists in no public registry.
const BuildKitReference = localHost + "/buildkit:" + pinned.Version

// BuildKit returns a function that assembles an image containing only /buildkitd. If buildkitd must be
// compiled first, progress messages go to the given writer.
func (s System) BuildKit(progress io.Writer) Maker {
	return func(ctx context.Context, cache string) (Image, error) {
		program, err := pinned.ProgramFor(ctx, "buildkitd", s.arch(), progress)
		if err != nil {
			return Image{}, err
		}
		return cachedImage(cache, "buildkit", program, BuildKitReference, func(dir string) error {
			t := s.newImageFiles()
			t.addFile("buildkitd", program, 0o755)
			return writeImageLayout(dir, t, v1.Config{})
		})
	}
}
