package ingress

import (
	"crypto/tls"
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// peers holds the other nodes' ingresses and the means to reach them. It is empty without an identity.
type peers struct {
	byNode      map[string]*peer
	credentials [3]string // the PEM texts from which tls was made
	tls         *tls.Config
	transport   *http.Transport
}

type peer struct {
	control.Peer
	failedAt atomic.Pointer[time.Time]
	reports  reportQueue
}

func (p *peer) failedRecently() bool {
	at := p.failedAt.Load()
	return at != nil && time.Since(*at) < peerPenalty
}

// updated returns the peers of a new table. It keeps connections and failures that still apply.
func (ps *peers) updated(table control.Table, timeout time.Duration) (*peers, error) {
	if table.Identity.Chain == "" {
		return &peers{}, nil
	}
	next := *ps
	if next.credentials = [3]string{table.Identity.Chain, table.Identity.Key, table.PeerCA}; next.credentials != ps.credentials {
		config, err := table.PeerTLSConfig()
		if err != nil {
			return nil, err
		}
		next.tls, next.transport = config, newPeerTransport(config, timeout)
	}
	next.byNode = make(map[string]*peer, len(table.Peers))
	for _, spec := range table.Peers {
		p := ps.byNode[spec.Node]
		if p == nil || p.Peer != spec {
			p = &peer{Peer: spec}
		}
		next.byNode[spec.Node] = p
	}
	delete(next.byNode, table.Node)
	return &next, nil
}

func newPeerTransport(config *tls.Config, timeout time.Duration) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	return &http.Transport{
		Protocols:           &protocols,
		TLSClientConfig:     config.Clone(),
		DialContext:         (&net.Dialer{Timeout: timeout}).DialContext,
		TLSHandshakeTimeout: timeout,
		IdleConnTimeout:     clientIdleTimeout / 2,
		DisableCompression:  true,
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: peerPingTimeout, PingTimeout: peerPingTimeout, MaxReceiveBufferPerStream: tunnelWindow,
		},
	}
}

// candidates returns the peers to try, in order: the listed nodes at random, a few others in case the list is stale,
// and the listed nodes that failed recently. A request for a controller has its cookies, and goes to no other peer.
func (ps *peers) candidates(listed []string) []*peer {
	var order, failed []*peer
	for _, i := range rand.Perm(len(listed)) {
		switch p := ps.byNode[listed[i]]; {
		case p == nil:
		case p.failedRecently():
			failed = append(failed, p)
		default:
			order = append(order, p)
		}
	}
	if slices.ContainsFunc(listed, control.IsController) {
		return append(order, failed...)
	}
	limit := len(order) + maxUnlisted
	for node, p := range ps.byNode {
		if len(order) == limit {
			break
		}
		if !slices.Contains(listed, node) && !p.failedRecently() && !control.IsController(node) {
			order = append(order, p)
		}
	}
	return append(order, failed...)
}

// handlePeer serves a request from another node, which has been authenticated.
func (s *Server) handlePeer(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case control.TunnelPath:
		s.handleTunnel(w, r)
	case reportsPath:
		s.handleReports(w, r)
	case control.SummaryPath:
		_ = json.NewEncoder(w).Encode(s.inputs.current.Load().summary) // the peer notices a failure
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}
