package ingress

import (
	_ "embed"
	"io"
	"net/http"
	"strings"
)

//go:embed maintenance.html
var maintenancePage string

// serveMaintenance responds for a stopped module. The ingress has tried the replicas first, because its table may predate a start.
func (x *exchange) serveMaintenance() {
	x.Header().Set("Retry-After", "30")
	x.Header().Set("Cache-Control", "no-store")
	if !strings.Contains(x.request.Header.Get("Accept"), "text/html") {
		http.Error(x, "The application is down for maintenance.", http.StatusServiceUnavailable)
		return
	}
	x.Header().Set("Content-Type", "text/html; charset=utf-8")
	x.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(x, maintenancePage)
}
