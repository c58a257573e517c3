package apiclient

import "net/http"

// URL returns the controller's address.
func (c *Client) URL() string { return c.url }

// Transport returns the client's transport, which verifies the pinned fingerprint but adds no token.
func (c *Client) Transport() http.RoundTripper { return c.http.Transport }
