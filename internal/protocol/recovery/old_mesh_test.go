package recovery

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
)

// startController returns a server with the certificate of a new mesh's controller, and that mesh's fingerprint.
func startController(t *testing.T) (*httptest.Server, string) {
	t.Helper()
	ca, err := pki.NewCA("lab")
	if err != nil {
		t.Fatal(err)
	}
	chain, key, err := ca.Issue("controller", []string{pki.ControllerName})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(chain, key)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server, pki.Fingerprint(ca.Cert)
}

func TestCheckOldMeshIsOffRefusesOnlyTheSameMesh(t *testing.T) {
	old, fingerprint := startController(t)
	other, _ := startController(t)
	oldAddress := old.Listener.Addr().String()
	otherAddress := other.Listener.Addr().String()
	if err := CheckOldMeshIsOff(t.Context(), fingerprint, otherAddress); err != nil {
		t.Errorf("error with another mesh at the address = %v, want none", err)
	}
	if err := CheckOldMeshIsOff(t.Context(), fingerprint, otherAddress, oldAddress); !strings.Contains(fmt.Sprint(err), "still runs at "+oldAddress) {
		t.Errorf("error with the mesh running = %v, want one that names %s", err, oldAddress)
	}
	old.Close()
	if err := CheckOldMeshIsOff(t.Context(), fingerprint, oldAddress); err != nil {
		t.Errorf("error with the mesh stopped = %v, want none", err)
	}
}
