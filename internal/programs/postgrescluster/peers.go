package postgrescluster

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

const (
	tokenHeader = "Mesh-Token"
	// statusLifetime is how long a member counts as responding after its last response.
	statusLifetime = 5 * time.Second
)

// node identifies a member. One whose address changes is replaced.
type node struct {
	Name    string `json:"node"`
	Address string `json:"address"`
}

// peerStatus is what a member tells the other members and the proxies.
type peerStatus struct {
	clusterstatus.Status
	Node    node   `json:"self"`
	Listed  []node `json:"listed"`            // the members, according to its declaration
	Cluster int64  `json:"cluster,omitempty"` // when its etcd cluster was founded; 0 if it is in none
	HasData bool   `json:"hasData,omitempty"` // of PostgreSQL
	Serving bool   `json:"serving,omitempty"` // Patroni runs
	Leader  string `json:"leader,omitempty"`  // as far as it knows
	// Superseded is set once it has seen a later cluster.
	Superseded bool `json:"superseded,omitempty"`
	// Rivals names the other members that respond, and have data that is not superseded.
	Rivals []string `json:"rivals,omitempty"`
	// Etcd lists etcd's members. Only the member with etcd's leader sets it.
	Etcd []etcdMember `json:"etcd,omitempty"`
}

// statuses holds the status of each member that responds.
type statuses map[node]peerStatus

// leader returns the zero value if there is none. A leader that is cut off claims the role for a few seconds longer.
func (all statuses) leader() (leader peerStatus) {
	for _, s := range all {
		if s.Role == clusterstatus.Leader && cmp.Or(cmp.Compare(s.Cluster, leader.Cluster), s.Timeline-leader.Timeline) > 0 {
			leader = s
		}
	}
	return leader
}

// poller requests statuses in the background, so that a dead member delays nothing.
type poller struct {
	client
	route func(node) string // returns the address at which to reach a member

	mu       sync.Mutex
	pending  map[node]bool
	received map[node]time.Time
	latest   statuses
}

func newPoller(c client, route func(node) string) *poller {
	return &poller{client: c, route: route, pending: map[node]bool{}, received: map[node]time.Time{}, latest: statuses{}}
}

// poll starts a request to each of the nodes, and returns the recent responses.
func (p *poller) poll(ctx context.Context, nodes []node) statuses {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range nodes {
		if !p.pending[n] {
			p.pending[n] = true
			go p.request(ctx, n)
		}
	}
	maps.DeleteFunc(p.latest, func(n node, _ peerStatus) bool { return time.Since(p.received[n]) > statusLifetime })
	return maps.Clone(p.latest)
}

func (p *poller) request(ctx context.Context, n node) {
	var status peerStatus
	err := p.call(ctx, httpsURL(p.route(n), statusPort), nil, &status)
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.pending, n); err == nil && status.Node.Name == n.Name {
		status.Node = n // a proxy behind NAT uses another address than the members
		p.latest[n], p.received[n] = status, time.Now()
	}
}

// statusHandler serves a member's status.
type statusHandler struct {
	token  string
	status atomic.Pointer[peerStatus]
}

func (h *statusHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get(tokenHeader)), []byte(h.token)) != 1 {
		http.Error(w, "wrong token", http.StatusUnauthorized)
		return
	}
	_ = json.NewEncoder(w).Encode(h.status.Load()) // the caller polls again
}
