package apiclient

import (
	"context"
	"fmt"
)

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
