package apiclient_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestClientTunnelsThroughProxyAndKeepsItsPin(t *testing.T) {
	t.Parallel()
	address, certificate, _ := newEndpoint(t)
	startTLSServer(t, address, certificate, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if !stream.Requested(r) {
			io.WriteString(w, "{}")
		} else if conn, err := stream.Accept(w); err == nil {
			conn.Close()
		}
	})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		controller, err := net.Dial("tcp", address)
		if err != nil {
			t.Error(err)
			return
		}
		defer controller.Close()
		client, _, _ := http.NewResponseController(w).Hijack()
		defer client.Close()
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(client, controller)
		io.Copy(controller, client)
	}))
	defer proxy.Close()
	post := func(pinned tls.Certificate) error {
		leaf, _ := x509.ParseCertificate(pinned.Certificate[0])
		client := apiclient.New(apiclient.ContextFile{URL: "https://controller.test", Fingerprint: pki.Fingerprint(leaf)}).
			WithProxy(func(name string) string { return map[string]string{"https_proxy": proxy.URL}[name] })
		defer client.Close()
		if _, err := client.Post(t.Context(), "/", nil); err != nil {
			return err
		}
		conn, err := client.Upgrade(t.Context(), "/", nil) // although the client has just used HTTP/2
		if err == nil {
			conn.Close()
		}
		return err
	}
	if err := post(certificate); err != nil {
		t.Error(err)
	}
	_, other, _ := newEndpoint(t)
	if err := post(other); err == nil || !strings.Contains(err.Error(), "NO_PROXY=controller.test") {
		t.Errorf("error with another pin = %v, want one that names the proxy", err)
	}
}
