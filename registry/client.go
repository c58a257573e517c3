package registry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
)

// Config specifies a registry's address, trust settings and credentials.
type Config struct {
	URL         string // https://host:port
	CA          string // PEM CA certificate, used if Fingerprint is empty
	Fingerprint string // pins the server's certificate or CA; a space-separated list during rotation
	Token       string // bearer token created by [SignToken]
	Addresses   string // host:port of further registries with the same storage, separated by spaces
	Log         *slog.Logger
	// Outside is the transport for external registries. If nil, a default HTTPS transport is used.
	Outside http.RoundTripper
	// Insecure lists external registries to access without TLS, such as "127.0.0.1:5001".
	Insecure []string
	// Attempts is the maximum number of attempts per request. Zero means [DefaultAttempts]. Use the context
	// to limit the total time.
	Attempts int
	// Delay is the initial retry delay, which has jitter and doubles after each attempt. Zero means
	// [DefaultDelay].
	Delay time.Duration
	// Idle is how long a transfer may make no progress. Zero means [DefaultIdle].
	Idle time.Duration
}

// DefaultAttempts is enough to outlast a registry outage of about a minute.
const DefaultAttempts = 10

// Retry delays double from DefaultDelay up to maxDelay. A server can request a longer delay with Retry-After.
// That delay is capped at maxRetryAfter, so that a misconfigured server cannot stall a build.
const (
	DefaultDelay  = 200 * time.Millisecond
	maxDelay      = 15 * time.Second
	maxRetryAfter = time.Minute
)

// Client is a client for the mesh's registry. It is safe for concurrent use.
type Client struct {
	conn     atomic.Pointer[connection]
	idle     time.Duration
	log      *slog.Logger
	attempts int
	delay    time.Duration
	external externalClient

	referrers sync.Mutex // keeps concurrent attachments from overwriting each other in an index
}

// connection holds a registry's URL, HTTP client and token, which Update replaces together.
type connection struct {
	base  *url.URL
	http  *http.Client
	token string
}

// NewClient creates a client. It does not contact the registry.
func NewClient(config Config) (*Client, error) {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	if config.Attempts == 0 {
		config.Attempts = DefaultAttempts
	}
	if config.Delay == 0 {
		config.Delay = DefaultDelay
	}
	if config.Idle == 0 {
		config.Idle = DefaultIdle
	}
	client := &Client{idle: config.Idle, log: config.Log, attempts: max(config.Attempts, 1), delay: config.Delay}
	if err := client.Update(config); err != nil {
		return nil, err
	}
	if config.Outside == nil {
		config.Outside = newTransport(nil, http.ProxyFromEnvironment)
	}
	client.external = externalClient{transport: IdleTimeout(config.Outside, config.Idle), insecure: config.Insecure}
	return client, nil
}

// Update changes the registry URL, token and trust settings for subsequent requests, and ignores the other
// fields of config. Wait for calls in progress to finish first, or their requests may be split between two
// registries.
func (c *Client) Update(config Config) error {
	base, err := parseBaseURL(config.URL)
	if err != nil {
		return err
	}
	transport, err := newRegistryTransport(config, base)
	if err != nil {
		return fmt.Errorf("configure TLS for registry %s: %w", base.Host, err)
	}
	old := c.conn.Swap(&connection{base: base, token: config.Token, http: &http.Client{
		Transport: IdleTimeout(transport, c.idle),
		// Do not follow redirects, which could leak the token to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}})
	if old != nil {
		old.http.CloseIdleConnections()
	}
	return nil
}

// Close drops idle connections.
func (c *Client) Close() {
	c.conn.Load().http.CloseIdleConnections()
	closeIdleConnections(c.external.transport)
}

func parseBaseURL(text string) (*url.URL, error) {
	base, err := url.Parse(text)
	if err != nil || base.Scheme != "https" || base.Host == "" || base.User != nil || strings.Trim(base.Path, "/") != "" {
		return nil, fmt.Errorf("registry address %q must have the form https://host:port", text)
	}
	return &url.URL{Scheme: base.Scheme, Host: base.Host}, nil
}

// newRegistryTransport returns a transport to the mesh's registry. With several addresses, each new connection goes to a
// registry that responds.
func newRegistryTransport(config Config, base *url.URL) (http.RoundTripper, error) {
	tlsConfig, err := newTLSConfig(config, base.Hostname())
	if err != nil {
		return nil, err
	}
	transport := newTransport(tlsConfig, nil)
	if config.Addresses == "" {
		return transport, nil
	}
	cursor := &failover.Cursor{}
	failover.Route(transport, cursor, config.Addresses, func(host string) *tls.Config {
		tlsConfig, _ := newTLSConfig(config, host) // the error does not depend on host
		tlsConfig.ServerName = host
		return tlsConfig
	})
	return resumingTransport{transport, cursor}, nil
}

func closeIdleConnections(transport http.RoundTripper) {
	(&http.Client{Transport: transport}).CloseIdleConnections()
}

func newTLSConfig(config Config, host string) (*tls.Config, error) {
	if config.Fingerprint != "" {
		pinned := pki.ClientConfig(strings.Fields(config.Fingerprint)...)
		check := pinned.VerifyConnection
		pinned.VerifyConnection = func(state tls.ConnectionState) error {
			state.ServerName = host // set the host name to verify, because crypto/tls leaves it empty for an IP address
			if err := check(state); err != nil {
				return permanentError{err}
			}
			return nil
		}
		return pinned, nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(config.CA)) {
		return nil, errors.New("cannot verify the server: neither fingerprint nor CA certificate given")
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}

func newTransport(tlsConfig *tls.Config, proxy func(*http.Request) (*url.URL, error)) *http.Transport {
	return &http.Transport{
		Proxy:                 proxy,
		DialContext:           (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig:       tlsConfig,
		TLSHandshakeTimeout:   10 * time.Second,
		ResponseHeaderTimeout: 2 * time.Minute, // the registry hashes a large blob before it responds
		MaxIdleConnsPerHost:   8,
		IdleConnTimeout:       30 * time.Second,
		DisableCompression:    true,
	}
}

// StatusError is a registry response with an unexpected HTTP status.
type StatusError struct {
	Method, Path string
	Status       int
	Message      string        // the registry's error message, truncated
	retryAfter   time.Duration // from the Retry-After header
}

func (e *StatusError) Error() string {
	text := fmt.Sprintf("%s %s: registry returned %d %s", e.Method, e.Path, e.Status, http.StatusText(e.Status))
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// NotFound reports whether err is a 404 response from a registry.
func NotFound(err error) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Status == http.StatusNotFound
}

type request struct {
	method, path string // path may carry a query
	header       map[string]string
	body         func() (io.ReadCloser, error)
	size         int64
	want         []int
}

// sendWithRetry sends a request and retries transient failures. The caller must close the response body.
func (c *Client) sendWithRetry(ctx context.Context, r request) (*http.Response, error) {
	var response *http.Response
	err := c.retry(ctx, func() (err error) {
		response, err = c.sendOnce(ctx, r) //nolint:bodyclose // the caller closes it
		return err
	})
	return response, err
}

func (c *Client) sendOnce(ctx context.Context, r request) (*http.Response, error) {
	var body io.ReadCloser
	if r.body != nil {
		var err error
		if body, err = r.body(); err != nil {
			return nil, err
		}
	}
	conn := c.conn.Load()
	target, err := conn.base.Parse(r.path)
	if err != nil {
		return nil, fmt.Errorf("build URL for registry request %s %s: %w", r.method, r.path, err)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target.String(), body)
	if err != nil {
		return nil, err
	}
	req.ContentLength = r.size
	if r.body != nil && r.size == 0 {
		_ = body.Close()
		req.Body = http.NoBody
	}
	for key, value := range r.header {
		req.Header.Set(key, value)
	}
	if conn.token != "" {
		req.Header.Set("Authorization", "Bearer "+conn.token)
	}
	response, err := conn.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("reach registry %s: %w", conn.base.Host, err)
	}
	if slices.Contains(r.want, response.StatusCode) {
		return response, nil
	}
	return nil, readStatusError(response)
}

// readStatusError converts a response to an error and closes its body.
func readStatusError(response *http.Response) *StatusError {
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 8<<10))
	e := &StatusError{
		Method: response.Request.Method, Path: response.Request.URL.Path, Status: response.StatusCode,
		Message: parseErrorMessage(text), retryAfter: parseRetryAfter(response.Header.Get("Retry-After"), time.Now()),
	}
	if isInsufficientScope(response) {
		e.Status, e.Message = http.StatusForbidden, "the token is valid but lacks permission for this request"
	}
	return e
}

// isInsufficientScope reports whether a 401 response means that the token is valid but lacks permission. RFC
// 6750 specifies 403 for that, but the Distribution registry returns 401 and gives the reason in the
// WWW-Authenticate header.
func isInsufficientScope(response *http.Response) bool {
	return response.StatusCode == http.StatusUnauthorized &&
		strings.Contains(response.Header.Get("WWW-Authenticate"), `error="insufficient_scope"`)
}

// parseErrorMessage returns the first message of an OCI error response, or "".
func parseErrorMessage(text []byte) string {
	var body struct {
		Errors []struct {
			Code    string          `json:"code"`
			Message string          `json:"message"`
			Detail  json.RawMessage `json:"detail"`
		} `json:"errors"`
	}
	if json.Unmarshal(text, &body) != nil || len(body.Errors) == 0 {
		return ""
	}
	first := body.Errors[0]
	message := first.Code + ": " + first.Message
	if len(first.Detail) > 0 && string(first.Detail) != "null" {
		message += " " + string(first.Detail)
	}
	return message[:min(len(message), 500)]
}

// parseRetryAfter parses a Retry-After header, as seconds or a date, and caps it at [maxRetryAfter].
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.Atoi(header); err == nil && seconds >= 0 {
		return time.Duration(min(seconds, int(maxRetryAfter/time.Second))) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil && at.After(now) {
		return min(at.Sub(now), maxRetryAfter)
	}
	return 0
}

// retry calls f with exponential backoff until f succeeds or fails permanently, the attempts run out, or ctx
// is done. It returns f's last error. If ctx ends between attempts, the result also wraps ctx's error.
func (c *Client) retry(ctx context.Context, f func() error) error {
	err := backoff.Retry(ctx, backoff.Policy{
		Delay: c.delay, MaxDelay: maxDelay, Attempts: c.attempts, Retryable: isRetryableError, AdjustDelay: jitterOrRetryAfter,
		OnRetry: func(err error, wait time.Duration) {
			c.log.Debug("registry request failed, trying again", "wait", wait, "error", err)
		},
	}, f)
	if cause := context.Cause(ctx); err != nil && cause != nil && isRetryableError(err) && !errors.Is(err, cause) {
		return fmt.Errorf("%w (%w)", err, cause)
	}
	return err
}

// jitterOrRetryAfter shortens delay by up to half, but not below the delay that the server requested.
func jitterOrRetryAfter(err error, delay time.Duration) time.Duration {
	delay = backoff.Jitter(delay, 0.5, 1)
	if status := (*StatusError)(nil); errors.As(err, &status) {
		return max(delay, status.retryAfter)
	}
	return delay
}

// permanentError marks an error that must not be retried.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

func isRetryableError(err error) bool {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Status == http.StatusTooManyRequests ||
			(status.Status >= 500 && status.Status != http.StatusNotImplemented)
	}
	var certificate *tls.CertificateVerificationError
	var marked permanentError
	return !errors.As(err, &marked) && !errors.As(err, &certificate) && !errors.Is(err, releasefile.ErrUnusable) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}
