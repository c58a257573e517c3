package ingress

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
)

// transport sends one request to a replica.
type transport interface {
	// roundTrip reports its progress to client, but not after it has returned.
	roundTrip(r *http.Request, client attemptObserver) (*http.Response, error)
}

// attemptObserver follows a request until its final response header.
type attemptObserver interface {
	connected()
	uploaded()
	inform(status int, header http.Header) // for an informational response
}

// standardTransport carries the requests that [connPool] cannot.
type standardTransport struct{ *http.Transport }

func (t standardTransport) roundTrip(r *http.Request, client attemptObserver) (*http.Response, error) {
	var mu sync.Mutex
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		client = nil
	}()
	notify := func(call func()) {
		mu.Lock()
		defer mu.Unlock()
		if client != nil {
			call()
		}
	}
	trace := &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { notify(func() { client.connected() }) },
		WroteRequest: func(info httptrace.WroteRequestInfo) {
			if info.Err == nil {
				notify(func() { client.uploaded() })
			}
		},
		Got1xxResponse: func(status int, header textproto.MIMEHeader) error {
			notify(func() { client.inform(status, http.Header(header)) })
			return nil
		},
	}
	return t.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func newTransport(dial dialFunc, d dialect, t timeouts) *http.Transport {
	transport := &http.Transport{
		DialContext:            dial,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    maxIdleBackend,
		IdleConnTimeout:        backendIdleTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
	if d.h2c {
		transport.Protocols = unencryptedHTTP2()
		transport.ResponseHeaderTimeout = d.timeout // without a default: a gRPC stream sends headers with its first message
	} else {
		transport.ResponseHeaderTimeout = cmp.Or(d.timeout, t.response)
	}
	return transport
}
