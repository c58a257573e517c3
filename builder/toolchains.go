package builder

import (
	"context"
	"errors"
	"fmt"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/registry"
)

// toolchains gives the versions the recipe takes in.
func (r *run) toolchains(ctx context.Context) (map[string]string, error) {
	versions := map[string]string{}
	languages, err := r.languages()
	if err != nil {
		return nil, err
	}
	for _, language := range languages {
		if versions[language] != "" {
			continue
		}
		if c, ok := r.builder.Toolchains[language].(*toolchain.Container); ok {
			if err := r.apart(ctx, language+" is compiled in", c.Image); err != nil {
				return nil, err
			}
		}
		version, err := r.builder.Toolchains[language].Version(ctx)
		var missing *registry.UnpublishedError
		if errors.As(err, &missing) {
			return nil, unavailable(fmt.Errorf("%s is compiled in an image of the mesh: %w", language, err))
		}
		if err != nil {
			return nil, fault.Failed(ReasonNoToolchain, "see that the toolchain of this builder works", "ask the %s toolchain for its version: %w", language, err)
		}
		versions[language] = version
	}
	return versions, nil
}
