package apiclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ContextFile holds the connection settings for a mesh: the controller's URL, its pinned certificate
// fingerprint and the operator's token. The file must have mode 0600.
type ContextFile struct {
	Mesh        string `json:"mesh"`
	URL         string `json:"url"`
	Fingerprint string `json:"fingerprint"`
	Token       string `json:"token"`
	// Addresses lists the host:port of the mesh's controllers, separated by spaces. They are tried if URL does not respond.
	Addresses string `json:"addresses,omitempty"`
	// Ingress is set if URL is that of an ingress, which passes the connection to a controller. A browser cannot use it.
	Ingress bool `json:"ingress,omitempty"`
	// IngressAddress is that ingress's IP address and port, in case the name in URL moves to a CDN. No response replaces it.
	IngressAddress string `json:"ingressAddress,omitempty"`
	// SSH is a destination for ssh. If no address responds, the CLI connects to ControllerPort on that machine's loopback interface.
	SSH            string `json:"ssh,omitempty"`
	ControllerPort int    `json:"controllerPort,omitempty"`
	// Rehearsal is set if the mesh is a rehearsal of the one whose fingerprint it has.
	Rehearsal bool `json:"rehearsal,omitempty"`
}

// ReadContext reads a context file. It fails if other users can access the file.
func ReadContext(path string) (ContextFile, error) {
	var file ContextFile
	info, err := os.Stat(path)
	if err != nil {
		return file, fmt.Errorf("read context file: %w", err)
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 { // Windows has ACLs, and reports 0666 for every file
		return file, fmt.Errorf("read context file %s: others can read it (mode %04o); run chmod 600 on it", path, info.Mode().Perm())
	}
	text, err := input.ReadFile(path, 1<<20)
	if err != nil {
		return file, fmt.Errorf("read context file: %w", err)
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return file, fmt.Errorf("read context file %s: %w", path, err)
	}
	if file.URL == "" || file.Token == "" || file.Fingerprint == "" {
		return file, fmt.Errorf("read context file %s: url, fingerprint and token are required", path)
	}
	return file, nil
}

// Client calls a controller.
type Client struct {
	url       string
	proxyHint string // names the HTTP proxy in use, if any; appended to error messages
	token     string
	http      *http.Client

	controllers controllers
	contextPath string // see [Client.WithContextPath]

	viaIngress      bool
	ingressAddress  string
	fallbackAddress atomic.Value // the last result of Fallback

	// UserAgent names the program. The default is [api.UserAgentLibrary].
	UserAgent string
	// Fallback, if set, returns the host:port of a tunnel to the controller. It is called when no other address responds.
	Fallback func(context.Context) (string, error)
	// Patience is how long a call retries while the controller is unavailable, for example during an upgrade.
	// A request that the controller may have started is retried only in a mesh with several controllers, and only if it
	// cannot be applied twice. Zero disables retries.
	Patience time.Duration
	// Waiting, if set, is called once with the current error when a call has been retrying for two seconds.
	Waiting func(why error)
}

// maxResponseBytes limits the size of a buffered response.
const maxResponseBytes = 64 << 20

// New returns a client for the mesh that file describes.
func New(file ContextFile) *Client {
	config := pki.ClientConfig(file.Fingerprint)
	config.ServerName = pki.ControllerName
	transport := &http.Transport{
		TLSClientConfig:       config,
		DialContext:           (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		TLSHandshakeTimeout:   5 * time.Second,
		ResponseHeaderTimeout: 60 * time.Second,
		ForceAttemptHTTP2:     true,
	}
	if file.Addresses != "" { // detect a controller whose machine has lost power, also during a long poll
		transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: failover.DeadAfter / 2, PingTimeout: failover.DeadAfter / 2}
	}
	return &Client{
		url: file.URL, token: file.Token, http: &http.Client{Transport: transport}, controllers: controllers{addresses: file.Addresses}, viaIngress: file.Ingress,
		ingressAddress: file.IngressAddress,
	}
}

// Close closes the client's idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// ErrUnreachable is wrapped by errors for calls that received no complete response.
var ErrUnreachable = errors.New("the controller did not answer")

// connectError is an [ErrUnreachable] for a request that was not sent, because no connection could be made in time.
type connectError struct {
	address string
	cause   error
}

func (e *connectError) Error() string {
	return fmt.Sprintf("cannot reach the controller at %s: %v", e.address, e.cause)
}
func (e *connectError) Unwrap() []error { return []error{ErrUnreachable, e.cause} }

// Post sends body to the method at path and returns the response body. The error is an [*api.Error] if the
// controller reported one, or wraps [ErrUnreachable] if it did not respond.
func (c *Client) Post(ctx context.Context, path string, body []byte) (response []byte, err error) {
	if c.canFailOver() && c.Patience > 0 {
		return c.postOnce(ctx, path, body)
	}
	return c.post(ctx, call{path: path, body: body})
}

// call is an API request.
type call struct {
	path       string
	body       []byte
	key        string // idempotency key, if any
	repeatable bool   // running it again has no further effect
}

func (c *Client) post(ctx context.Context, call call) (response []byte, err error) {
	err = c.retry(ctx, call, func(ctx context.Context) error {
		response, err = c.postAndReadResponse(ctx, call)
		return err
	})
	return response, err
}

// retry repeats request for up to [Client.Patience] while no controller is available and a repetition is safe.
func (c *Client) retry(ctx context.Context, call call, request func(context.Context) error) error {
	var uncertain error // of the last attempt that may have taken effect
	for start, notified := time.Now(), false; ; {
		started, err := c.tryOnce(ctx, request)
		canRepeat := call.repeatable && c.canFailOver() && isUnavailable(err)
		if err == nil || (started && !canRepeat) {
			return err
		}
		if started {
			uncertain = err
		}
		if !notified && c.Waiting != nil && time.Since(start) > notifyWaitingAfter {
			c.Waiting(err)
			notified = true
		}
		if time.Since(start) > c.Patience || !backoff.Sleep(ctx, retryInterval) {
			return cmp.Or(uncertain, err)
		}
	}
}

const (
	retryInterval      = 200 * time.Millisecond
	notifyWaitingAfter = 2 * time.Second
)

// tryOnce sends an API request without retrying. On error, started reports whether the controller may have
// begun to process the request. If it is false, a retry is safe: the controller was not listening, or was
// starting or stopping.
func (c *Client) tryOnce(ctx context.Context, request func(context.Context) error) (started bool, err error) {
	var sent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	err = request(ctx)
	problem := (*api.Error)(nil)
	switch {
	case errors.Is(err, errWrongMesh):
		started = true // waiting does not correct a fingerprint
	case errors.As(err, &problem):
		started = !problem.Later
	case err != nil:
		notDelivered := isControllerRestartError(err) || (c.canFailOver() && errors.Is(err, ErrUnreachable))
		started = sent.Load() || !notDelivered
	}
	return started, err
}

// isControllerRestartError reports whether err is typical of a controller that has just closed its port or not yet
// opened it.
func isControllerRestartError(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
}

func (c *Client) postAndReadResponse(ctx context.Context, call call) ([]byte, error) {
	response, err := c.fetch(ctx, call)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	text, err := io.ReadAll(io.LimitReader(response, maxResponseBytes))
	if err != nil {
		return nil, fmt.Errorf("%w completely: read response body: %w", ErrUnreachable, err)
	}
	return text, nil
}

// Fetch is like [Client.Post] but streams a response of any size and does not retry.
func (c *Client) Fetch(ctx context.Context, path string, body []byte) (io.ReadCloser, error) {
	return c.fetch(ctx, call{path: path, body: body})
}

func (c *Client) fetch(ctx context.Context, call call) (io.ReadCloser, error) {
	response, err := c.send(ctx, call, c.http.Do)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 == 2 {
		return response.Body, nil
	}
	defer response.Body.Close()
	return nil, readProblem(response)
}

// send passes an authenticated request to do, and explains a failure to reach the controller.
func (c *Client) send(ctx context.Context, call call, do func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	url, err := c.selectController(ctx)
	if err != nil {
		return nil, err
	}
	var connecting atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connecting.Store(ctx.Err() == nil) },
		GotConn: func(httptrace.GotConnInfo) { connecting.Store(false) },
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+call.path, bytes.NewReader(call.body))
	if err != nil {
		return nil, fmt.Errorf("create request to controller at %s: %w", url, err)
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", cmp.Or(c.UserAgent, api.UserAgentLibrary))
	if call.key != "" {
		request.Header.Set("Idempotency-Key", call.key)
	}
	response, err := do(request)
	if err != nil {
		c.deselect()
		if connecting.Load() && !errors.Is(ctx.Err(), context.Canceled) {
			return nil, &connectError{url + c.proxyHint, err}
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w at %s: %w", ErrUnreachable, url+c.proxyHint, err)
	}
	if response == nil { // the connection has become a stream
		return nil, nil
	}
	if response.StatusCode == http.StatusServiceUnavailable {
		c.deselect()
	}
	c.learnControllers(response)
	return response, nil
}

// readProblem returns the error that a failed response describes.
func readProblem(response *http.Response) error {
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("%w: response body was cut short: %w", ErrUnreachable, err)
	}
	problem := &api.Error{}
	if json.Unmarshal(text, problem) != nil || problem.Message == "" {
		problem = &api.Error{Code: api.CodeInternal, Message: fmt.Sprintf("the controller returned %s", response.Status)}
	}
	return problem
}
