package bus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// MaxBody is the maximum message size in bytes. Larger content belongs in the registry, with only its digest
// in the message.
const MaxBody = 16 << 20

// DefaultMaxBackoff is the default limit of the delay between connection attempts.
const DefaultMaxBackoff = 15 * time.Second

// Errors returned when a message cannot be delivered.
var (
	// ErrUnrouted means that the routing key matched no queue.
	ErrUnrouted = errors.New("no queue is bound for this routing key")
	// ErrRefused means that authentication failed or the account lacks permission.
	ErrRefused = errors.New("the broker refused access")
	// ErrNotFound means that the exchange or queue does not exist.
	ErrNotFound = errors.New("no such exchange or queue")
	// ErrNacked means that the broker sent a negative confirmation.
	ErrNacked = errors.New("the broker rejected the message")
	// ErrTooLarge means that the body exceeds MaxBody.
	ErrTooLarge = errors.New("the message is too large")
	// ErrClosed means that the Conn has been closed.
	ErrClosed = errors.New("the connection to the broker is closed")
)

// Config configures a broker connection.
type Config struct {
	URL          string   // amqps://user:password@host:port/
	Fingerprints []string // accepted TLS certificate fingerprints; two during a certificate rotation
	CA           string   // also accept certificates from these CAs: PEM, or [schema.SystemCA]
	Addresses    string   // host:port of the cluster's other nodes, separated by spaces
	Name         string   // connection name shown by the broker
	Log          *slog.Logger
	MaxBackoff   time.Duration // zero means DefaultMaxBackoff
	// Reload, if set, is called before each connection attempt to get the current credential, so that the password and the
	// addresses can change without a restart. The user name must not change.
	Reload func() (schema.Credential, error)
}

// NewConfig returns the configuration for a broker credential.
func NewConfig(credential schema.Credential) Config { return Config{}.withCredential(credential) }

func (c Config) withCredential(from schema.Credential) Config {
	c.URL, c.Addresses, c.Fingerprints, c.CA = from.URL, from.Addresses, strings.Fields(from.Fingerprint), from.CA
	return c
}

// addresses returns the host:port of every node. The configuration must be valid.
func (c Config) addresses() []string {
	u, _ := url.Parse(c.URL)
	return failover.Addresses(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "5671")), c.Addresses)
}

// withCurrentCredentials returns the validated configuration for the next connection attempt.
func (c Config) withCurrentCredentials() (Config, error) {
	if c.Reload != nil {
		credential, err := c.Reload()
		if err != nil {
			return c, err
		}
		c = c.withCredential(credential)
	}
	return c, c.Check()
}

// Check validates the configuration. Its errors never contain the password.
func (c Config) Check() error {
	u, err := url.Parse(c.URL)
	switch {
	case err != nil:
		return errors.New("broker URL is invalid")
	case u.Scheme != "amqps":
		return fmt.Errorf("broker URL has scheme %q: only amqps is supported", u.Scheme)
	case u.Hostname() == "":
		return errors.New("broker URL has no host")
	case u.User == nil || u.User.Username() == "":
		return errors.New("broker URL has no user")
	case len(c.Fingerprints) == 0 && c.CA == "":
		return errors.New("no broker certificate fingerprint or CA is configured")
	}
	_, err = pki.Roots(c.CA)
	if err = cmp.Or(err, failover.CheckAddresses(strings.Fields(c.Addresses))); err != nil {
		return fmt.Errorf("broker credential: %w", err)
	}
	return nil
}

// Conn holds two connections to the broker, one for publishing and one for consuming. Both reconnect
// automatically. It is safe for concurrent use.
type Conn struct {
	config     Config
	user       string
	log        *slog.Logger
	publishing *reconnector
	consuming  *reconnector
	cancel     context.CancelFunc
	done       sync.WaitGroup

	declaringShared chan struct{} // semaphore held by the DeclareShared call that is declaring
	sharedDeclared  bool          // guarded by declaringShared

	mu            sync.Mutex
	topologies    []Topology
	subscriptions map[*subscription]bool // one entry per running Consume call; true while it is subscribed to its queue
	started       []string               // see State.Started
}

// Dial returns immediately and keeps connecting in the background until ctx is done or Close is called. An
// invalid configuration appears as [State.LastError]; see [Config.Check].
func Dial(ctx context.Context, config Config) *Conn {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	if config.MaxBackoff == 0 {
		config.MaxBackoff = DefaultMaxBackoff
	}
	ctx, cancel := context.WithCancel(ctx)
	c := &Conn{
		config: config, log: config.Log, cancel: cancel, declaringShared: make(chan struct{}, 1), subscriptions: map[*subscription]bool{},
	}
	if u, err := url.Parse(config.URL); err == nil && u.User != nil {
		c.user = u.User.Username()
	}
	c.publishing = newReconnector(config, "publish", c.log, c.redeclareTopologies)
	c.consuming = newReconnector(config, "consume", c.log, c.redeclareTopologies)
	for _, l := range []*reconnector{c.publishing, c.consuming} {
		c.done.Go(func() { l.run(ctx) })
	}
	return c
}

// Close closes both connections and stops all operations on them. Unacknowledged messages return to their
// queues.
func (c *Conn) Close() {
	c.cancel()
	c.done.Wait()
}

// LeaveRemovedServers reconnects if [Config.Reload] no longer lists the node that a connection uses.
func (c *Conn) LeaveRemovedServers() {
	for _, l := range []*reconnector{c.publishing, c.consuming} {
		select {
		case l.recheck <- struct{}{}:
		default:
		}
	}
}

// State is a snapshot of a Conn's status.
type State struct {
	Publishing bool   // the publishing connection is open
	Consuming  bool   // the consuming connection is open
	Waiting    int    // number of Consume calls that are waiting to subscribe
	Blocked    string // the broker's reason for blocking publishers; "" if not blocked
	LastError  string // last connection error; "" when connected
	Cause      error  // the publishing connection's last error, for errors.Is; nil when connected
	Session    string // ID of the publishing connection; changes on reconnect, "" when disconnected
	Address    string // local IP address of the publishing connection
	// Started lists the queues that a consumer has subscribed to at least once. Use it for readiness: Waiting counts
	// only the calls of Consume that have begun.
	Started []string
}

// State returns the current status.
func (c *Conn) State() State {
	var s State
	var publishError, consumeError string
	s.Publishing, s.Blocked, publishError = c.publishing.connectionState()
	s.Cause = c.publishing.lastError()
	s.Session, s.Address = c.publishing.sessionIDAndAddress()
	s.Consuming, _, consumeError = c.consuming.connectionState()
	s.LastError = publishError
	if s.LastError == "" {
		s.LastError = consumeError
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.Started = slices.Clone(c.started)
	for sub, subscribed := range c.subscriptions {
		if !subscribed && !sub.optional {
			s.Waiting++
		}
	}
	return s
}

// Ready reports whether messages can be published and every consumer is subscribed.
func (c *Conn) Ready() bool {
	s := c.State()
	return s.Publishing && s.Consuming && s.Waiting == 0 && s.Blocked == ""
}

// WaitReady waits until both connections are open and publishing is not blocked.
func (c *Conn) WaitReady(ctx context.Context) error {
	for _, l := range []*reconnector{c.consuming, c.publishing} {
		if _, err := l.waitSession(ctx, true); err != nil {
			return fmt.Errorf("connect to broker: %w", err)
		}
	}
	return nil
}
