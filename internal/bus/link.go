package bus

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
)

const (
	firstBackoff = 100 * time.Millisecond
	dialTimeout  = 10 * time.Second // TCP, TLS and AMQP handshakes together
	closeTimeout = 2 * time.Second  // limits the wait for a graceful close, which a broker with a memory or disk alarm never confirms
	heartbeat    = 10 * time.Second // the AMQP library closes a connection that is silent for 1.5 times as long
)

// reconnector maintains one broker connection. Each reconnect creates a new session.
type reconnector struct {
	config Config
	name   string
	log    *slog.Logger
	// onConnect runs on each new session before it is made available.
	onConnect func(context.Context, *session) error
	cursor    failover.Cursor
	recheck   chan struct{} // signals that the configured addresses may have changed

	mu          sync.Mutex
	current     *session      // nil while disconnected
	blocked     string        // the broker's reason for blocking publishers
	lastMessage string        // text of lastErr
	lastErr     error         // last connection error
	closed      bool          // set once reconnecting has stopped permanently
	changed     chan struct{} // closed and replaced when any field above changes
}

func newReconnector(config Config, name string, log *slog.Logger, onConnect func(context.Context, *session) error) *reconnector {
	return &reconnector{
		config: config, name: name, log: log.With("connection", name), onConnect: onConnect,
		recheck: make(chan struct{}, 1), changed: make(chan struct{}),
	}
}

// updateState calls mutate with l.mu held, then wakes the goroutines that wait on l.changed.
func (l *reconnector) updateState(mutate func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mutate()
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *reconnector) connectionState() (open bool, blockedReason, lastErrorText string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current != nil, l.blocked, l.lastMessage
}

func (l *reconnector) lastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastErr
}

// sessionIDAndAddress returns the current session's unique ID and local IP address.
func (l *reconnector) sessionIDAndAddress() (session, address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current == nil {
		return "", ""
	}
	address, _, _ = net.SplitHostPort(l.current.raw.LocalAddr().String())
	return l.current.name, address
}

// waitSession waits for an open broker connection. If requireUnblocked is true, it also waits while the
// broker is blocking publishers, for example because of low memory.
func (l *reconnector) waitSession(ctx context.Context, requireUnblocked bool) (*session, error) {
	for {
		l.mu.Lock()
		current, blocked, lastMessage, closed, changed := l.current, l.blocked, l.lastMessage, l.closed, l.changed
		l.mu.Unlock()
		switch {
		case closed:
			return nil, ErrClosed
		case current != nil && (blocked == "" || !requireUnblocked):
			return current, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			switch {
			case current != nil:
				return nil, fmt.Errorf("the broker is blocking publishers (%s): %w", blocked, context.Cause(ctx))
			case lastMessage != "":
				return nil, fmt.Errorf("%w; no connection to the broker: %s", context.Cause(ctx), lastMessage)
			}
			return nil, context.Cause(ctx)
		}
	}
}

// run connects, and reconnects with backoff, until ctx is done.
func (l *reconnector) run(ctx context.Context) {
	delay := firstBackoff
	throttle := logThrottle{}
	for ctx.Err() == nil {
		start := time.Now()
		err := l.runSession(ctx)
		if ctx.Err() != nil {
			break
		}
		if time.Since(start) > l.config.MaxBackoff {
			delay = firstBackoff
		}
		l.updateState(func() { l.current, l.blocked, l.lastMessage, l.lastErr = nil, "", err.Error(), err })
		if throttle.shouldLog(err, time.Now()) {
			l.log.Warn("no connection to the broker", "error", err, "retry", delay)
		}
		backoff.Sleep(ctx, backoff.Jitter(delay, 0.5, 1))
		delay = min(2*delay, l.config.MaxBackoff)
	}
	l.updateState(func() { l.current, l.blocked, l.closed = nil, "", true })
}

// logRepeatInterval is the minimum time between log lines for the same error.
const logRepeatInterval = 10 * time.Minute

// logThrottle records when each error was last logged, so that a long outage does not flood the log.
type logThrottle map[string]time.Time

// maxThrottledErrors is the maximum number of distinct error messages that a logThrottle tracks.
const maxThrottledErrors = 16

// shouldLog reports whether err has not been logged recently, and if so records it as logged.
func (r logThrottle) shouldLog(err error, now time.Time) bool {
	text := strings.Map(func(c rune) rune { // ignore digits: the local port changes with each attempt
		if unicode.IsDigit(c) {
			return -1
		}
		return c
	}, err.Error())
	if at, logged := r[text]; logged && now.Sub(at) < logRepeatInterval {
		return false
	}
	if len(r) >= maxThrottledErrors {
		clear(r)
	}
	r[text] = now
	return true
}

// runSession connects to the broker, waits until the connection closes, and returns the error that closed it.
func (l *reconnector) runSession(ctx context.Context) error {
	config, err := l.config.withCurrentCredentials()
	if err != nil {
		return err
	}
	s, err := failover.Connect(ctx, &l.cursor, config.addresses(), func(ctx context.Context, address string) (*session, error) {
		return l.dial(ctx, config, address)
	})
	if err != nil {
		return fmt.Errorf("open AMQP connection: %w", err)
	}
	defer l.cursor.Advance()
	defer s.Close()
	if l.onConnect != nil {
		if err := l.onConnect(ctx, s); err != nil {
			return err
		}
	}
	l.updateState(func() { l.current, l.lastMessage, l.lastErr = s, "", nil })
	l.log.Info("connected to the broker", "broker", s.address)
	blocking := s.blocking
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.done:
			return fmt.Errorf("%s: %w", s.address, s.closeReason())
		case <-l.recheck:
			if config, err := l.config.withCurrentCredentials(); err == nil && !slices.Contains(config.addresses(), s.address) {
				return fmt.Errorf("%s is no longer an address of the broker", s.address)
			}
		case b, open := <-blocking:
			if !open {
				blocking = nil // the connection is closing; stop selecting on this closed channel
				continue
			}
			l.updateState(func() {
				l.blocked = ""
				if b.Active {
					l.blocked = b.Reason
				}
			})
			l.log.Warn("broker blocked or unblocked publishing", "blocked", b.Active, "reason", b.Reason)
		}
	}
}

// dial does not use [failover.Dial], whose timeout would close a connection that an alarm has blocked.
func (l *reconnector) dial(ctx context.Context, config Config, address string) (*session, error) {
	trust, err := pki.NewTrust(config.Fingerprints, config.CA)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	keepOpen := context.AfterFunc(ctx, func() { raw.Close() })
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(config.Name + " " + l.name)
	conn, err := amqp.DialConfig(config.URL, amqp.Config{
		Heartbeat:       heartbeat,
		Properties:      properties,
		TLSClientConfig: trust.ClientConfig(failover.Host(address)),
		Dial:            func(string, string) (net.Conn, error) { return raw, nil },
	})
	if !keepOpen() {
		return nil, fmt.Errorf("handshake with %s: %w", address, context.Cause(ctx))
	}
	if err != nil {
		raw.Close()
		return nil, translateAMQPError(err)
	}
	s := &session{
		name: rand.Text(), address: address, conn: conn, raw: raw, done: make(chan struct{}), publishers: newPublisherPool(),
		blocking: conn.NotifyBlocked(make(chan amqp.Blocking, 16)),
	}
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	go func() {
		if reason := <-closed; reason != nil {
			s.reason = reason
		}
		close(s.done)
	}()
	return s, nil
}

// session is a single AMQP connection.
type session struct {
	name       string // globally unique ID of this connection
	address    string // host:port of the broker node
	conn       *amqp.Connection
	raw        net.Conn
	done       chan struct{} // closed when the connection is gone
	reason     *amqp.Error   // valid once done is closed; nil if closed locally
	blocking   <-chan amqp.Blocking
	publishers *publisherPool
	inFlight   sync.WaitGroup // goroutines that use the connection; see [session.acquire]
	mu         sync.Mutex
	closed     bool // guarded by mu
}

// acquire makes Close wait for the caller, which must then call inFlight.Done. It fails once Close waits,
// because a WaitGroup must not grow from zero during Wait.
func (s *session) acquire() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return s.closeReason()
	}
	s.inFlight.Add(1)
	return nil
}

func (s *session) closeReason() error {
	if s.reason == nil {
		return errors.New("the connection was closed")
	}
	return translateAMQPError(s.reason)
}

// Close attempts a graceful close and then closes the socket, because a blocked or dead broker never
// responds.
func (s *session) Close() error {
	if err := s.conn.CloseDeadline(time.Now().Add(closeTimeout)); err != nil && !errors.Is(err, amqp.ErrClosed) {
		s.raw.Close()
	}
	<-s.done
	s.raw.Close()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.inFlight.Wait()
	return nil
}

// withChannel calls fn with a temporary AMQP channel. If ctx is done first, withChannel returns and fn
// finishes in the background.
func (s *session) withChannel(ctx context.Context, fn func(*amqp.Channel) error) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.inFlight.Done()
	result := make(chan error, 1)
	s.inFlight.Go(func() {
		channel, err := s.conn.Channel()
		if err != nil {
			result <- err
			return
		}
		result <- fn(channel)
		channel.Close()
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the broker did not respond: %w", context.Cause(ctx))
	}
}

// translateAMQPError maps AMQP errors to ErrRefused and ErrNotFound.
func translateAMQPError(err error) error {
	var amqpErr *amqp.Error
	if !errors.As(err, &amqpErr) {
		return err
	}
	switch {
	case amqpErr.Code == amqp.AccessRefused:
		return fmt.Errorf("%w: %s", ErrRefused, amqpErr.Reason)
	case isMissing(amqpErr):
		return fmt.Errorf("%w: %s", ErrNotFound, amqpErr.Reason)
	}
	return err
}

// isMissing reports whether err means that a queue or exchange does not exist. RabbitMQ uses the same code for
// a queue that is unavailable for a moment, for example while another channel is declaring it.
func isMissing(err *amqp.Error) bool {
	return err.Code == amqp.NotFound && strings.HasPrefix(err.Reason, "NOT_FOUND - no ")
}

// isPermanent reports whether the request itself caused err, so that retrying on a new connection would not
// help.
func isPermanent(err error) bool {
	if amqpErr, ok := errors.AsType[*amqp.Error](err); ok {
		switch amqpErr.Code {
		case amqp.AccessRefused, amqp.ResourceLocked, amqp.PreconditionFailed, amqp.ContentTooLarge:
			return true
		case amqp.NotFound:
			return isMissing(amqpErr)
		}
	}
	return errors.Is(err, ErrUnrouted) || errors.Is(err, ErrNacked)
}

// withRetry calls fn with the current session, and retries across reconnects until fn succeeds, its error is
// permanent, or ctx is done.
func (l *reconnector) withRetry(ctx context.Context, requireUnblocked bool, fn func(*session) error) error {
	for {
		s, err := l.waitSession(ctx, requireUnblocked)
		if err != nil {
			return err
		}
		err = fn(s)
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return translateAMQPError(err)
		}
		// Wait for the failed session to close, so that the retry uses a new connection. If the session stays
		// open, retry after one second to avoid a busy loop.
		pause, cancel := context.WithTimeout(ctx, time.Second)
		select {
		case <-s.done:
		case <-pause.Done():
		}
		cancel()
		l.waitSessionReplaced(ctx, s)
	}
}

// waitSessionReplaced waits until the reconnector has discarded the closed broker connection s. It returns
// immediately if s is still open.
func (l *reconnector) waitSessionReplaced(ctx context.Context, s *session) {
	select {
	case <-s.done:
	default:
		return
	}
	for {
		l.mu.Lock()
		current, changed := l.current, l.changed
		l.mu.Unlock()
		if current != s {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
