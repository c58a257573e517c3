// Package ask sends the same requests to two versions of a container, and compares their answers.
package ask

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/schema"
)

const (
	// UserAgent marks the requests in an application's log.
	UserAgent = "Mesh (compares a release with the previous version)"
	maxBody   = 256 << 10
	// streamTime is how long a body without a length is read, because it may never end.
	streamTime = 150 * time.Millisecond
)

// Answer is a container's response to one request.
type Answer struct {
	Status   int           `json:"status,omitempty"` // 0 if there was no valid response
	TimedOut bool          `json:"timedOut,omitempty"`
	IsCut    bool          `json:"isCut,omitempty"`
	Wait     time.Duration `json:"wait,omitempty"` // for the header
}

// Fails reports whether a visitor would have seen a server's error.
func (a Answer) Fails() bool {
	return a.Status == 0 || a.Status >= http.StatusInternalServerError || a.IsCut
}

// Works reports whether the page was served.
func (a Answer) Works() bool { return !a.Fails() && a.Status < http.StatusBadRequest }

func (a Answer) String() string {
	switch {
	case a.TimedOut:
		return "no answer"
	case a.Status == 0:
		return "no valid response"
	case a.IsCut:
		return strconv.Itoa(a.Status) + " with a body that is cut off"
	}
	return strconv.Itoa(a.Status)
}

var http1, h2c = newTransport((*http.Protocols).SetHTTP1), newTransport((*http.Protocols).SetUnencryptedHTTP2)

func newTransport(enable func(*http.Protocols, bool)) *http.Transport {
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true, Protocols: new(http.Protocols)}
	enable(transport.Protocols, true)
	return transport
}

// All requests the pages from a backend at the same time. The answer for a page that it does not route is absent.
func All(ctx context.Context, b control.Backend, pages []control.Page, timeout time.Duration) Answers {
	answers := Answers{}
	var requests sync.WaitGroup
	var mu sync.Mutex
	for _, page := range pages {
		route, routed := findRoute(b.Routes, page)
		if !routed {
			continue
		}
		requests.Go(func() {
			answer := send(ctx, b.Address, route, page, timeout)
			mu.Lock()
			defer mu.Unlock()
			answers[keyOf(page)] = answer
		})
	}
	requests.Wait()
	return answers
}

// findRoute returns the route with the longest prefix that matches a page.
func findRoute(routes []control.Route, page control.Page) (best control.Route, found bool) {
	for _, route := range routes {
		matches := route.Host == page.Host && strings.HasPrefix(page.Path+"/", prefixOf(route)+"/")
		if matches && (!found || len(route.Path) > len(best.Path)) {
			best = route
			found = true
		}
	}
	return best, found && best.Redirect == ""
}

// prefixOf returns a route's escaped path, without a final slash.
func prefixOf(route control.Route) string {
	return (&url.URL{Path: strings.TrimSuffix(route.Path, "/")}).EscapedPath()
}

func send(ctx context.Context, address string, route control.Route, page control.Page, timeout time.Duration) Answer {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := newRequest(ctx, address, route, page)
	if err != nil {
		return Answer{}
	}
	transport := http1
	if route.Protocol == schema.ProtocolH2C {
		transport = h2c
	}
	started := time.Now()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return Answer{TimedOut: ctx.Err() != nil}
	}
	defer response.Body.Close()
	answer := Answer{Status: response.StatusCode, Wait: time.Since(started)}
	if response.ContentLength < 0 {
		defer time.AfterFunc(streamTime, cancel).Stop()
	}
	_, err = io.CopyN(io.Discard, response.Body, maxBody)
	answer.IsCut = err != nil && !errors.Is(err, io.EOF) && !errors.Is(ctx.Err(), context.Canceled)
	return answer
}

// newRequest returns the request that the ingress would send for a visitor.
func newRequest(ctx context.Context, address string, route control.Route, page control.Page) (*http.Request, error) {
	const client = "192.0.2.1" // reserved for documentation; an application might trust a local address
	path := page.Path
	if route.StripPath {
		path = cmp.Or(strings.TrimPrefix(path, prefixOf(route)), "/")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(address, strconv.Itoa(route.Port))+path, nil)
	if err != nil {
		return nil, err
	}
	request.Host = page.Host
	request.Header = http.Header{
		"Accept": {"text/html,*/*"}, "User-Agent": {UserAgent}, "X-Forwarded-For": {client}, "X-Real-Ip": {client},
		"X-Forwarded-Host": {page.Host}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Port": {"443"},
	}
	if route.StripPath && prefixOf(route) != "" {
		request.Header.Set("X-Forwarded-Prefix", prefixOf(route))
	}
	return request, nil
}
