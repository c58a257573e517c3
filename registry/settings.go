package registry

import (
	"context"
	"fmt"
	"maps"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// PortsAndVolumes returns the exposed ports, such as "80/tcp", and the volumes of an imported or external image.
func (c *Client) PortsAndVolumes(ctx context.Context, reference string) (ports, volumes []string, _ error) {
	image, err := c.resolveBaseImage(ctx, reference, v1.Platform{OS: "linux", Architecture: "amd64"})
	if err != nil {
		var otherErr error
		if image, otherErr = c.resolveBaseImage(ctx, reference, v1.Platform{OS: "linux", Architecture: "arm64"}); otherErr != nil {
			return nil, nil, fmt.Errorf("look up image %s: %w", reference, err)
		}
	}
	return slices.Sorted(maps.Keys(image.config.Config.ExposedPorts)), slices.Sorted(maps.Keys(image.config.Config.Volumes)), nil
}
