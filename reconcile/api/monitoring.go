package api

// MonitoringCA returns the CA certificate with which Prometheus verifies the controller. Its action is also the
// permission for [FleetMetricsPath] and [MetricsTargetsPath].
var MonitoringCA = Call[None, CertificateCAOut]{"monitoring", "ca", "mesh:metrics:read", Query}

// The controller's endpoints for Prometheus. They accept GET requests with a bearer token.
const (
	FleetMetricsPath   = "/metrics/fleet"   // metrics of nodes, workloads, releases, jobs and certificates
	MetricsTargetsPath = "/metrics/targets" // HTTP service discovery
)

// RoleMetricsScraper is the built-in role that may use only the endpoints for Prometheus.
const RoleMetricsScraper = "metrics-scraper"
