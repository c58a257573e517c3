package apiclient

import (
	"context"
	"fmt"
	"time"
)

// restartTime is how long a client waits for an address that has worked, because opening a tunnel may prompt the user.
const restartTime = 10 * time.Second

func (c *Client) mayFallBack() bool {
	c.controllers.mu.Lock()
	defer c.controllers.mu.Unlock()
	waiting := c.Patience > restartTime && c.fallbackAddress.Load() == nil && time.Since(c.controllers.lost) < restartTime
	return c.Fallback != nil && !waiting
}

// selectFallback returns the URL of [Client.Fallback] if a controller responds there. cause is the failure of the other addresses.
func (c *Client) selectFallback(ctx context.Context, cause error) (readyController, error) {
	address, err := c.Fallback(ctx)
	if err != nil {
		return "", fmt.Errorf("%w; %w", cause, err)
	}
	url := "https://" + address
	c.fallbackAddress.Store(address)
	if err := c.probe(ctx, url); err != nil {
		return "", fmt.Errorf("%w; through the tunnel: %w", cause, err)
	}
	return readyController(url), nil
}

func (c *Client) isFallback(url string) bool {
	address, used := c.fallbackAddress.Load().(string)
	return used && url == "https://"+address
}
