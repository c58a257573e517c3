package apiclient_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// newEndpoint returns a free address, a controller certificate and a client configured for both.
func newEndpoint(t *testing.T) (address string, certificate tls.Certificate, client *apiclient.Client) {
	t.Helper()
	ca, err := pki.NewCA("lab")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.ControllerName, []string{pki.ControllerName})
	if err != nil {
		t.Fatal(err)
	}
	if certificate, err = tls.X509KeyPair(cert, key); err != nil {
		t.Fatal(err)
	}
	address = testenv.FreeAddress(t)
	client = apiclient.New(apiclient.ContextFile{URL: "https://" + address, Fingerprint: pki.Fingerprint(ca.Cert), Token: "t"})
	client.Patience = 20 * time.Second
	t.Cleanup(client.Close)
	return address, certificate, client
}

func startTLSServer(t *testing.T, address string, certificate tls.Certificate, handler http.HandlerFunc) {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}
	server := &http.Server{
		Handler: handler, TLSConfig: &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}, ReadHeaderTimeout: time.Minute,
	}
	go func() { _ = server.ServeTLS(listener, "", "") }()
	t.Cleanup(func() { _ = server.Close() })
}

func TestPostRetriesUntilControllerIsReady(t *testing.T) {
	t.Parallel()
	address, certificate, client := newEndpoint(t)
	var calls atomic.Int32
	time.AfterFunc(500*time.Millisecond, func() {
		startTLSServer(t, address, certificate, func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) < 3 {
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprint(w, `{"code":"UNAVAILABLE","message":"starting","later":true}`)
				return
			}
			fmt.Fprint(w, "{}")
		})
	})
	if response, err := client.Post(t.Context(), "/x", nil); err != nil || string(response) != "{}" || calls.Load() != 3 {
		t.Errorf("after %d calls, Post = %q, %v; want {} after 3 calls", calls.Load(), response, err)
	}
}

// A request that reached the controller must not be retried, because it may already have taken effect.
func TestPostDoesNotRetrySentRequest(t *testing.T) {
	t.Parallel()
	address, certificate, client := newEndpoint(t)
	var calls atomic.Int32
	startTLSServer(t, address, certificate, func(http.ResponseWriter, *http.Request) {
		calls.Add(1)
		panic(http.ErrAbortHandler)
	})
	if _, err := client.Post(t.Context(), "/x", []byte("{}")); !errors.Is(err, apiclient.ErrUnreachable) || calls.Load() != 1 {
		t.Errorf("calls = %d, err = %v; want 1 call and ErrUnreachable", calls.Load(), err)
	}
}
