package engine

import (
	"context"
	"strings"

	"github.com/moby/moby/client"
)

const imageInspectAttempts = 3

// inspectImageWithRetry inspects an image. Podman can find the image and then fail with "image not known" while
// images are being removed, so that error is retried.
func (e *Engine) inspectImageWithRetry(ctx context.Context, reference string) (client.ImageInspectResult, error) {
	for attempt := 1; ; attempt++ {
		image, err := e.cli.ImageInspect(ctx, reference)
		if err == nil || attempt == imageInspectAttempts || !strings.Contains(err.Error(), "locating image with ID") {
			return image, err
		}
	}
}
