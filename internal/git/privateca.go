package git

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
)

// httpClient returns the client for a repository. If the credential has a CA, the client trusts only that CA.
func (c *Client) httpClient(credential *Credential) *http.Client {
	shared, ok := c.http.Transport.(*http.Transport)
	if credential == nil || credential.CA == "" || !ok {
		return c.http
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(credential.CA)) // without a valid certificate, every handshake fails
	transport := shared.Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	transport.DisableKeepAlives = true // nothing closes this transport
	client := *c.http
	client.Transport = alwaysTLS{transport}
	return &client
}

// alwaysTLS sends requests for http URLs with TLS. A repository is identified by its URL, which must therefore stay
// the same when its server starts to require TLS.
type alwaysTLS struct{ next http.RoundTripper }

func (t alwaysTLS) RoundTrip(request *http.Request) (*http.Response, error) {
	secured := request.Clone(request.Context())
	secured.URL.Scheme = "https"
	response, err := t.next.RoundTrip(secured)
	if err == nil {
		response.Request = request // otherwise go-git sees a redirect
	}
	return response, err
}
