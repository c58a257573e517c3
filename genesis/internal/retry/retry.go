// Package retry waits for servers that are still starting.
package retry

import (
	"context"
	"time"
)

// Do calls attempt every 200 ms until it succeeds or ctx is done, and returns the last result.
func Do[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	for {
		result, err := attempt()
		if err == nil {
			return result, nil
		}
		select {
		case <-ctx.Done():
			return result, err
		case <-time.After(200 * time.Millisecond):
		}
	}
}
