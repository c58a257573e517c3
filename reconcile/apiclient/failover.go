package apiclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// probeTimeout limits the wait for a controller's readiness check.
const probeTimeout = 5 * time.Second

var errWrongMesh = errors.New("none of the addresses belongs to this mesh's controller")

// controllers selects the controller that receives a client's requests.
type controllers struct {
	cursor failover.Cursor

	mu        sync.Mutex
	addresses string    // as in [ContextFile.Addresses]
	selected  string    // URL; empty until a controller has passed its readiness check
	lost      time.Time // when the selected controller last failed
}

// candidates returns the URLs of all known controllers, and the selected one.
func (c *Client) candidates() (urls []string, selected string) {
	c.controllers.mu.Lock()
	defer c.controllers.mu.Unlock()
	urls = []string{c.url}
	for address := range strings.FieldsSeq(c.ingressAddress + " " + c.controllers.addresses) {
		if url := "https://" + address; !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	return urls, c.controllers.selected
}

// canFailOver includes an ingress, which chooses among the controllers, and closes connections when it is replaced.
func (c *Client) canFailOver() bool {
	urls, _ := c.candidates()
	return len(urls) > 1 || c.viaIngress || c.Fallback != nil
}

// readyController is the URL of a controller that passed its readiness check. The transport owns the connection.
type readyController string

func (readyController) Close() error { return nil }

// selectController returns the URL of the controller to use. If there are several, it finds one that is ready and keeps
// it until a call fails.
func (c *Client) selectController(ctx context.Context) (string, error) {
	urls, selected := c.candidates()
	if selected != "" {
		return selected, nil
	}
	if !c.canFailOver() {
		return c.url, nil
	}
	// The probes must not inherit ctx's HTTP trace, which would report them as the caller's request.
	probing, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	var mismatches atomic.Int32
	ready, err := failover.Connect(probing, &c.controllers.cursor, urls, func(ctx context.Context, url string) (readyController, error) {
		err := c.probe(ctx, url)
		if errors.Is(err, pki.ErrPin) {
			mismatches.Add(1)
		}
		return readyController(url), err
	})
	if err != nil && c.mayFallBack() && ctx.Err() == nil {
		ready, err = c.selectFallback(probing, err)
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return "", ctx.Err()
	case err == nil:
	case int(mismatches.Load()) == len(urls):
		return "", fmt.Errorf("%w: %w", errWrongMesh, err)
	case len(urls) == 1:
		return "", &connectError{c.url + c.proxyHint, err}
	default:
		return "", &connectError{"any of its addresses" + c.proxyHint, err}
	}
	c.controllers.mu.Lock()
	defer c.controllers.mu.Unlock()
	c.controllers.selected = string(ready)
	return string(ready), nil
}

func (c *Client) probe(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := c.http.Transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 1<<10) // lets the transport reuse the connection
	if response.StatusCode != http.StatusOK {
		return errors.New("not ready: it is starting or stopping, or its database is unreachable")
	}
	return nil
}

// deselect makes the next request look for a controller again, starting after the one that failed.
func (c *Client) deselect() {
	c.controllers.mu.Lock()
	defer c.controllers.mu.Unlock()
	if c.controllers.selected != "" {
		c.controllers.selected, c.controllers.lost = "", time.Now()
		c.controllers.cursor.Advance()
	}
}

// learnControllers adopts the list of controllers in a response.
func (c *Client) learnControllers(response *http.Response) {
	addresses := response.Header.Get(api.HeaderControllers)
	if addresses == "" || failover.CheckAddresses(strings.Fields(addresses)) != nil {
		return
	}
	c.controllers.mu.Lock()
	defer c.controllers.mu.Unlock()
	if addresses == c.controllers.addresses {
		return
	}
	c.controllers.addresses = addresses
	if c.contextPath != "" {
		_ = saveAddresses(c.contextPath, addresses) // a read-only context file still works
	}
}

// Query is like [Client.Post], for a method that changes nothing and can therefore be repeated.
func (c *Client) Query(ctx context.Context, path string, body []byte) ([]byte, error) {
	return c.post(ctx, call{path: path, body: body, repeatable: true})
}

// postOnce sends a change with an idempotency key, so that it can be repeated on another controller without being applied
// twice. A method that accepts no key refuses it before doing anything, and is then sent as one that cannot be repeated.
func (c *Client) postOnce(ctx context.Context, path string, body []byte) ([]byte, error) {
	response, err := c.post(ctx, call{path: path, body: salted(body), key: rand.Text(), repeatable: true})
	if api.HasCode(err, api.CodeUnsupported) {
		return c.post(ctx, call{path: path, body: body})
	}
	return response, err
}

// salted appends random white space to a JSON object. The controller stores the hash of a request that has an idempotency
// key, and a weak secret in the request could otherwise be guessed from that hash.
func salted(body []byte) []byte {
	if len(body) == 0 {
		return body
	}
	salt := make([]byte, 64)
	rand.Read(salt)
	for i, b := range salt {
		salt[i] = " \t\r\n"[b%4]
	}
	return slices.Concat(body, salt)
}

// isUnavailable reports whether another controller, or a later attempt, might succeed.
func isUnavailable(err error) bool {
	if problem := (*api.Error)(nil); errors.As(err, &problem) {
		return problem.Code == api.CodeUnavailable
	}
	return errors.Is(err, ErrUnreachable)
}
