package bmc

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

// Both generations name a settings resource, but each accepts the boot override at only one place.
func TestRedfishAdaptsToDellGenerations(t *testing.T) {
	const system, settings, reset = "/redfish/v1/Systems/1", "/redfish/v1/Systems/1/Settings", "/redfish/v1/Systems/1/Reset"
	for name, writable := range map[string]string{"iDRAC 9": system, "iDRAC 10": settings} {
		var accepted atomic.Int32
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch path, tag := r.URL.Path, r.Header.Get("If-Match"); {
			case r.Method == http.MethodGet:
				if r.Header.Get("Accept-Encoding") == "gzip" {
					path += "-gzip"
				}
				w.Header().Set("ETag", path)
				fmt.Fprintf(w, `{"@odata.id": %q, "@Redfish.Settings": {"SettingsObject": {"@odata.id": %q}},
"Actions": {"#ComputerSystem.Reset": {"target": %q}}}`, r.URL.Path, settings, reset)
			case path != reset && path != writable:
				w.WriteHeader(http.StatusBadRequest)
			case (path == reset && tag != "") || (path == writable && tag != path):
				w.WriteHeader(http.StatusPreconditionFailed)
			default:
				accepted.Add(1)
			}
		}))
		defer server.Close()
		address := &url.URL{Host: server.Listener.Addr().String(), Path: system}
		s, err := openRedfish(t.Context(), address, pki.Fingerprint(server.Certificate()), netboot.Login{User: "root", Password: "secret"})
		if err == nil {
			err = errors.Join(s.setPower(t.Context(), false), s.bootFromNetworkOnce(t.Context(), ""))
		}
		if err != nil || accepted.Load() != 2 {
			t.Errorf("%s: accepted requests = %d, %v; want 2", name, accepted.Load(), err)
		}
	}
}
