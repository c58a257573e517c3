package ingress

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// A peer that opens a tunnel gets the replica's account and slow limit in these headers. It classifies the request, and posts its
// observations to reportsPath. Controllers and older ingresses send no such headers, and so get no reports.
const (
	headerContainer = "Mesh-Container"
	headerBackend   = "Mesh-Backend"
	headerSlowLimit = "Mesh-Slow-Limit"
	reportsPath     = "/reports"
)

// report holds observations for an account on another node, oldest first.
type report struct {
	Account      accountID     `json:"account"`
	Observations []observation `json:"observations"`
}

// describeAccount sets the headers of a tunnel for a request with the given path.
func describeAccount(header http.Header, a *account, path string) {
	header.Set(headerContainer, a.id.Container)
	header.Set(headerBackend, strconv.FormatUint(a.id.Backend, 10))
	header.Set(headerSlowLimit, a.slowLimit(path).String())
}

// newPeerMeter returns the meter for a tunnel with the given headers, or nil if the peer takes no reports.
func (x *exchange) newPeerMeter(p *peer, header http.Header, path string) *meter {
	limit, err := time.ParseDuration(header.Get(headerSlowLimit))
	if err != nil {
		return nil
	}
	backend, _ := strconv.ParseUint(header.Get(headerBackend), 10, 64) // an invalid one counts as retired
	id := accountID{header.Get(headerContainer), backend, routeKey{x.route.Host, x.route.prefix}}
	return x.newMeter(&peerAccount{id, p, x.snapshot.peers.transport, limit}, id.Container, path)
}

// peerAccount is the [recorder] for a replica on another node.
type peerAccount struct {
	id        accountID
	peer      *peer
	transport *http.Transport
	limit     time.Duration
}

func (a *peerAccount) slowLimit(string) time.Duration { return a.limit }

func (a *peerAccount) record(o observation, _ time.Time) {
	if a.peer.reports.add(a.id, o) {
		go a.sendReports()
	}
}

// sendReports sends one batch at a time, so that they arrive in order. It returns when the queue is empty.
func (a *peerAccount) sendReports() {
	for {
		time.Sleep(reportDelay)
		batch := a.peer.reports.take()
		if len(batch) == 0 {
			return
		}
		_ = a.post(batch) // not repeated, because the peer may have counted it
	}
}

func (a *peerAccount) post(batch []report) error {
	body, err := json.Marshal(batch)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+a.peer.Address+reportsPath, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := a.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// reportQueue holds the observations for one peer. It drops those beyond maxReported.
type reportQueue struct {
	mu       sync.Mutex
	accounts map[accountID][]observation
	length   int
	sending  bool
}

// add reports whether the caller must start a sender.
func (q *reportQueue) add(id accountID, o observation) (start bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accounts == nil {
		q.accounts = map[accountID][]observation{}
	}
	if q.length < maxReported {
		q.accounts[id] = append(q.accounts[id], o)
		q.length++
	}
	start = !q.sending
	q.sending = true
	return start
}

// take empties the queue. If it returns nothing, the sender must stop.
func (q *reportQueue) take() (batch []report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, observations := range q.accounts {
		batch = append(batch, report{id, observations})
	}
	q.accounts = nil
	q.length = 0
	q.sending = len(batch) > 0
	return batch
}

// handleReports records a peer's observations of the requests that it has sent through tunnels.
func (s *Server) handleReports(w http.ResponseWriter, r *http.Request) {
	var batch []report
	if err := json.NewDecoder(io.LimitReader(r.Body, maxReportBytes)).Decode(&batch); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	now := time.Now()
	for _, report := range batch {
		a := s.inputs.statistics.findAccount(report.Account)
		for _, o := range report.Observations {
			if a != nil && len(o.Path) <= maxCountedPath {
				a.record(o, now)
			}
		}
	}
}
