//go:build compat

package compat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// ingress is an installation with an ingress.
type ingress struct {
	*installation
	address string         // for HTTPS
	roots   *x509.CertPool // the certificates that get trusts
}

// assignIngress builds the ingress and assigns it with free ports.
func (in *installation) assignIngress() ingress {
	httpPort, httpsPort := strconv.Itoa(testenv.FreePort(in.t)), strconv.Itoa(testenv.FreePort(in.t))
	in.runMesh("build", "ingress")
	in.runMesh("assign", "ingress", "--node", node, "--set", "http-port="+httpPort, "--set", "https-port="+httpsPort)
	return ingress{in, net.JoinHostPort("127.0.0.1", httpsPort), x509.NewCertPool()}
}

// get returns the version that the ingress serves for a host name, and its verified certificate. It retries, because
// a push does not wait for the routes.
func (in ingress) get(host string) (version string, certificate *x509.Certificate) {
	in.t.Helper()
	client := http.Client{Timeout: testenv.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: in.roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, in.address)
		},
	}}
	var outcome string
	testenv.Eventually(in.t, testenv.Timeout, "the ingress serves "+host, func() bool {
		response, err := client.Get("https://" + host + "/version")
		if err != nil {
			outcome = err.Error()
			return false
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		outcome = fmt.Sprintf("%s %q, read error: %v", response.Status, body, err)
		version, certificate = strings.TrimSpace(string(body)), response.TLS.PeerCertificates[0]
		return err == nil && response.StatusCode == http.StatusOK
	}, func() string { return outcome })
	return version, certificate
}
