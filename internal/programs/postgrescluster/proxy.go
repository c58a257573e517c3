package postgrescluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
)

const (
	proxyPollInterval = 500 * time.Millisecond
	dialTimeout       = 2 * time.Second
	redialPause       = 200 * time.Millisecond
	// leaderTimeout is how long a new connection waits for a leader. It outlasts a failover.
	leaderTimeout = 40 * time.Second
)

func runProxy(ctx context.Context, o options, log *slog.Logger) error {
	credentials, err := readCredentials(o.credentials)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", hostPort("", proxyPort))
	if err != nil {
		return err
	}
	defer listener.Close()
	f := &forwarder{log: log, dial: func(ctx context.Context, leader node) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", hostPort(leader.Address, postgresPort))
	}}
	go accept(listener, f.forward)
	peers := newPoller(credentials.newClient(), func(n node) string { return n.Address })
	var declared []node
	var known discovery
	for ok := true; ok; ok = backoff.Sleep(ctx, proxyPollInterval) {
		if err := files.ReadJSON(o.members, &declared); err != nil {
			return err
		}
		f.follow(known.update(declared, peers.poll(ctx, slices.Concat(declared, known.learned))))
	}
	return nil
}

// discovery is what a proxy remembers of the members' responses.
type discovery struct {
	learned []node // members that its declaration lacks
	cluster int64  // the latest, which has superseded any other
}

// update returns the leader, or the zero value.
func (d *discovery) update(declared []node, all statuses) node {
	if len(all) > 0 {
		d.learned = nil
	}
	for _, status := range all {
		d.cluster = max(d.cluster, status.Cluster)
		d.learned = append(d.learned, slices.DeleteFunc(slices.Clone(status.Listed), func(n node) bool {
			return slices.ContainsFunc(declared, func(known node) bool {
				_, responds := all[known] // behind NAT, at another address than the members use
				return known == n || (known.Name == n.Name && responds)
			})
		})...)
	}
	if leader := all.leader(); leader.Cluster == d.cluster {
		return leader.Node
	}
	return node{}
}

// accept handles each connection until the listener is closed.
func accept(listener net.Listener, handle func(net.Conn)) {
	for {
		conn, err := listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // out of file descriptors
			time.Sleep(redialPause)
		default:
			go func() {
				defer conn.Close()
				handle(conn)
			}()
		}
	}
}

// forwarder connects clients to the leader.
type forwarder struct {
	dial func(ctx context.Context, leader node) (net.Conn, error)
	log  *slog.Logger

	mu      sync.Mutex
	leader  node
	known   bool            // the leader responds, and claims that role
	term    context.Context // ends when another member becomes the leader
	endTerm context.CancelFunc
}

// follow sets the leader, which is zero if none is known. Open connections end only when another member takes over: a slow response
// must not interrupt them, and a leader that has lost its power cannot close them.
func (f *forwarder) follow(leader node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known = leader != (node{}); !f.known || leader == f.leader {
		return
	}
	if f.endTerm != nil {
		f.endTerm()
	}
	f.leader = leader
	f.term, f.endTerm = context.WithCancel(context.Background())
	f.log.Info("forwarding to the leader", "node", leader.Name)
}

func (f *forwarder) forward(client net.Conn) {
	for deadline := time.Now().Add(leaderTimeout); time.Now().Before(deadline); time.Sleep(redialPause) {
		f.mu.Lock()
		leader, known, term := f.leader, f.known, f.term
		f.mu.Unlock()
		if !known {
			continue
		}
		ctx, cancel := context.WithTimeout(term, dialTimeout)
		server, err := f.dial(ctx, leader)
		if cancel(); err == nil {
			join(term, client, server)
			return
		}
	}
}

// join copies between two connections until one ends or ctx is done, and closes both. PostgreSQL's protocol has no half-close.
func join(ctx context.Context, a, b net.Conn) {
	closeBoth := func() {
		a.Close()
		b.Close()
	}
	defer context.AfterFunc(ctx, closeBoth)()
	go func() {
		_, _ = io.Copy(a, b)
		closeBoth()
	}()
	_, _ = io.Copy(b, a)
	closeBoth()
}
