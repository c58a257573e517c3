// Package enginelist lists a container engine's images, containers, volumes or networks while others are being
// removed. Podman fails the whole listing if an object disappears during it.
package enginelist

import (
	"context"
	"regexp"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	maxRetries = 50
	retryDelay = 100 * time.Millisecond
)

// removedObject matches Podman's errors for an object that no longer exists.
var removedObject = regexp.MustCompile(`(image|layer|container) not known|no such (container|volume)|network not found`)

// Call calls list, a listing method of the engine's client, and repeats it if an object was removed meanwhile.
// It gives up after a few seconds, because damaged storage causes the same errors.
func Call[Options, Result any](ctx context.Context, list func(context.Context, Options) (Result, error), options Options) (Result, error) {
	for retries := 0; ; retries++ {
		result, err := list(ctx, options)
		if err == nil || !removedObject.MatchString(err.Error()) || retries == maxRetries || !backoff.Sleep(ctx, retryDelay) {
			return result, err
		}
	}
}
