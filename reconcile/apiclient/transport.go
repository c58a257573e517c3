package apiclient

import (
	"cmp"
	"net/http"
	"net/url"
)

// URL returns the address of the controller that the client uses.
func (c *Client) URL() string {
	_, selected := c.candidates()
	if c.isFallback(selected) {
		return c.url
	}
	return cmp.Or(selected, c.url)
}

// ViaIngress returns [ContextFile.Ingress].
func (c *Client) ViaIngress() bool { return c.viaIngress }

// Transport returns a transport that verifies the pinned fingerprint but adds no token. If the mesh has several
// controllers, it sends each request to one that is ready.
func (c *Client) Transport() http.RoundTripper {
	if c.canFailOver() {
		return selectingTransport{c}
	}
	return c.http.Transport
}

type selectingTransport struct{ client *Client }

func (t selectingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	selected, err := t.client.selectController(r.Context())
	if err != nil {
		return nil, err
	}
	controller, err := url.Parse(selected)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.URL.Host = controller.Host
	response, err := t.client.http.Transport.RoundTrip(r)
	if err != nil && r.Context().Err() == nil {
		t.client.deselect()
	}
	return response, err
}
