package control

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// SummaryPath is where an ingress serves its [Summary] to peers.
const SummaryPath = "/summary"

// TunnelPath is where a peer accepts tunnels; see package ingress. Controllers accept them too, for the dashboard.
const TunnelPath = "/tunnel"

// PassthroughPath is where a controller accepts a tunnel that carries a client's own TLS. The query parameter client has its address.
const PassthroughPath = "/passthrough"

// ControllerName is the TLS server name that Mesh's clients send to a controller. It equals pki.ControllerName, which the ingress does not link.
const ControllerName = "controller.mesh"

// controllerSuffix ends the name of a peer that is a controller. A field of [Peer] would be dropped by older hosts.
const controllerSuffix = "/controller"

// ControllerPeer returns the name of the peer that is a node's controller. The node may run an ingress too.
func ControllerPeer(node string) string { return node + controllerSuffix }

// IsController reports whether a peer is a controller, which serves only the routes that list it.
func IsController(peer string) bool { return strings.HasSuffix(peer, controllerSuffix) }

const maxSummaryBytes = 1 << 20

// Summary is the part of a [Table] that a node can ask its peers for when it cannot reach the controller.
type Summary struct {
	Version    int64    `json:"version"`
	Superseded []string `json:"superseded,omitempty"`
}

// PeerTLSConfig returns the configuration for both ends of a connection between ingresses.
func (t Table) PeerTLSConfig() (*tls.Config, error) {
	pair, err := tls.X509KeyPair([]byte(t.Identity.Chain), []byte(t.Identity.Key))
	if err != nil {
		return nil, fmt.Errorf("load the peer identity: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(t.PeerCA)) {
		return nil, errors.New("load the peer CA: no PEM certificate found")
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, ServerName: PeerName, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{pair}, RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert,
	}, nil
}

// FetchSummary returns the summary of a peer's table. It fails for an ingress of an earlier release.
func (t Table) FetchSummary(ctx context.Context, peer Peer) (summary Summary, err error) {
	config, err := t.PeerTLSConfig()
	if err != nil {
		return summary, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+peer.Address+SummaryPath, nil)
	if err != nil {
		return summary, err
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return summary, fmt.Errorf("ask the ingress on %s: %w", peer.Node, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return summary, fmt.Errorf("ask the ingress on %s: %s", peer.Node, response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, maxSummaryBytes)).Decode(&summary)
	return summary, err
}
