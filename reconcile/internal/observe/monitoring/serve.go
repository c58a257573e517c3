package monitoring

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Handler serves [api.FleetMetricsPath] and [api.MetricsTargetsPath], and passes other requests to next. The two name
// every module and node, so they require a token, and the permission for the whole mesh. With
// [Config.MetricsAuth], so does /metrics.
func (m *Monitoring) Handler(host *extension.Host, auth extension.Authenticator, next http.Handler) http.Handler {
	return m.handler(host, auth, next, m.config.MetricsAuth)
}

// PublicHandler is like [Monitoring.Handler], but /metrics always requires a token.
func (m *Monitoring) PublicHandler(host *extension.Host, auth extension.Authenticator, next http.Handler) http.Handler {
	return m.handler(host, auth, next, true)
}

func (m *Monitoring) handler(host *extension.Host, auth extension.Authenticator, next http.Handler, metricsAuth bool) http.Handler {
	endpoints := map[string]http.HandlerFunc{api.FleetMetricsPath: m.serveMetrics, api.MetricsTargetsPath: m.serveTargets}
	if metricsAuth {
		endpoints["/metrics"] = next.ServeHTTP
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serve := endpoints[r.URL.Path]
		if serve == nil {
			next.ServeHTTP(w, r)
			return
		}
		if !host.Ready() {
			http.Error(w, "the controller is starting or stopping", http.StatusServiceUnavailable)
			return
		}
		caller, err := auth.Authenticate(r)
		if err == nil {
			err = m.ext.IAM.Decide(r.Context(), caller, api.MonitoringCA.Action)
		}
		if err != nil {
			m.writeError(w, r, err)
			return
		}
		serve(w, r)
	})
}

func (m *Monitoring) serveMetrics(w http.ResponseWriter, r *http.Request) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(m.collect(r.Context()))
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, ErrorLog: slog.NewLogLogger(m.ext.Log.Handler(), slog.LevelWarn),
	}).ServeHTTP(w, r)
}

func (m *Monitoring) serveTargets(w http.ResponseWriter, r *http.Request) {
	targets, err := m.readTargets(r.Context(), m.ext.Store)
	if err != nil {
		m.writeError(w, r, err) // Prometheus keeps its last list
		return
	}
	// The request's own address is the one at which Prometheus is known to reach the controller.
	controller := targetGroup{Targets: []string{r.Host}, Labels: map[string]string{"job": "mesh-controller", "__scheme__": "https"}}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(append([]targetGroup{controller}, targets...))
}

func (m *Monitoring) writeError(w http.ResponseWriter, r *http.Request, err error) {
	problem, _ := errors.AsType[*api.Error](err)
	switch {
	case problem != nil && problem.Code == api.CodeUnauthenticated:
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, problem.Message+"; mesh monitoring init creates a token for Prometheus", http.StatusUnauthorized)
	case problem != nil && problem.Code == api.CodeForbidden:
		http.Error(w, problem.Message+"; grant it the role "+api.RoleMetricsScraper, http.StatusForbidden)
	default:
		m.ext.Log.Error("request failed", "path", r.URL.Path, "error", err)
		http.Error(w, "internal controller error; check the controller's log", http.StatusInternalServerError)
	}
}
