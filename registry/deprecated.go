package registry

import "context"

// Lacks calls [Client.MissingContent].
//
// Deprecated: use MissingContent.
func (c *Client) Lacks(ctx context.Context, repository, digest string) ([]string, error) {
	return c.MissingContent(ctx, repository, digest)
}
