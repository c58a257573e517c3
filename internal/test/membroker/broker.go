// Package membroker is a message broker in the test's own process. It costs a small part of the CPU time of a RabbitMQ
// virtual host, and starts at once.
//
// It implements the parts of AMQP 0-9-1 and of the management API that package bus uses: topic exchanges, quorum queues with
// their limits and dead letters, confirms, logins and permissions. Any other request fails the test. It has no cluster, alarms,
// expiry or delayed statistics, so tests of the broker's behaviour use RabbitMQ. This package's tests run against both.
package membroker

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
)

// The login of the only account of a new broker. It has all permissions.
const (
	User     = "administrator"
	Password = "test"
)

// Broker is a running broker.
type Broker struct {
	Host        string // the AMQP address, as host:port
	AdminURL    string // the management API
	Fingerprint string // of the TLS certificate
	CA          string // PEM certificate of its issuer

	t       testing.TB
	running sync.WaitGroup

	mu          sync.Mutex // guards the fields below, and everything that they point to
	stopped     bool
	connections []*connection
	accounts    map[string]*account
	policies    map[string]map[string]any
	exchanges   map[string]bool
	queues      map[string]*queue
}

// Start starts an empty broker, which stops after the test.
func Start(t testing.TB) *Broker {
	t.Helper()
	hash, err := bus.HashPassword(Password)
	if err != nil {
		t.Fatal(err)
	}
	administrator := &account{Name: User, Hash: hash, Tags: "administrator", resources: &permissions{Configure: ".*", Write: ".*", Read: ".*"}}
	b := &Broker{
		t: t, accounts: map[string]*account{User: administrator}, policies: map[string]map[string]any{},
		exchanges: map[string]bool{}, queues: map[string]*queue{},
	}
	listener, err := b.listen()
	if err != nil {
		t.Fatalf("start the broker: %v", err)
	}
	b.Host = listener.Addr().String()
	b.running.Go(func() { b.accept(listener) })
	management := httptest.NewServer(b.managementHandler())
	b.AdminURL = management.URL
	t.Cleanup(func() {
		management.Close()
		_ = listener.Close()
		b.disconnectAll()
		b.running.Wait()
	})
	return b
}

func (b *Broker) listen() (net.Listener, error) {
	ca, err := pki.NewCA("test mesh")
	if err != nil {
		return nil, err
	}
	cert, key, err := ca.Issue("broker", []string{"127.0.0.1", "localhost"})
	if err != nil {
		return nil, err
	}
	authority, _, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	b.CA = string(authority)
	if b.Fingerprint, err = pki.FingerprintPEM(cert); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	return tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12})
}

func (b *Broker) accept(listener net.Listener) {
	for {
		socket, err := listener.Accept()
		if err != nil {
			return
		}
		c := newConnection(b, socket.(*tls.Conn))
		b.mu.Lock()
		if b.stopped {
			c.disconnect()
		}
		b.connections = append(b.connections, c)
		b.mu.Unlock()
		b.running.Go(c.readFrames)
		b.running.Go(c.writeFrames)
	}
}

func (b *Broker) disconnectAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	for _, c := range b.connections {
		c.disconnect()
	}
}
