package monitoring

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metric describes a family of series. Labels name only things that operators create, never a commit, release or run.
type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

func gauge(name, help string, labels ...string) metric {
	return metric{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue}
}

func counter(name, help string, labels ...string) metric {
	return metric{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue}
}

var workloadLabels = []string{"module", "node", "resource"}

// `make generate` writes docs/reference/metrics.md from these declarations.
var (
	collectorSuccess = gauge("mesh_collector_success", "Whether a group of metrics could be read.", "collector")

	nodeUp         = gauge("mesh_node_up", "Whether the node has reported in the last 35 seconds.", "node")
	nodeLastReport = gauge("mesh_node_last_report_timestamp_seconds", "When the controller last received a report from the node.", "node")
	nodeCPUUsed    = gauge("mesh_node_cpu_used_cores", "CPU use of the node, averaged over a minute.", "node")
	nodeCPU        = gauge("mesh_node_cpu_capacity_cores", "Cores of the node.", "node")
	nodeMemoryUsed = gauge("mesh_node_memory_used_bytes", "Memory of the node that is not available to new programs.", "node")
	nodeMemory     = gauge("mesh_node_memory_capacity_bytes", "Memory of the node.", "node")
	nodeDiskUsed   = gauge("mesh_node_disk_used_bytes", "Unavailable space on the file system that holds the host's state.", "node")
	nodeDisk       = gauge("mesh_node_disk_capacity_bytes", "Size of the file system that holds the host's state.", "node")
	nodeState      = gauge("mesh_node_state", "Always 1. The label has the state that mesh node ls shows.", "node", "state")
	nodeInfo       = gauge("mesh_node_info", "Always 1. The labels have the node's address and its host's version.", "node", "address", "version")
	nodeCordoned   = gauge("mesh_node_cordoned", "Whether the node is cordoned.", "node")

	workloadHealthy     = gauge("mesh_workload_healthy", "Whether the container or service is healthy or has exited successfully.", workloadLabels...)
	workloadRestarts    = counter("mesh_workload_restarts_total", "Restarts since the container or service was created.", workloadLabels...)
	workloadCPUUsed     = gauge("mesh_workload_cpu_used_cores", "CPU use of the container or service, averaged between two reports.", workloadLabels...)
	workloadCPULimit    = gauge("mesh_workload_cpu_limit_cores", "CPU limit of the container.", workloadLabels...)
	workloadMemoryUsed  = gauge("mesh_workload_memory_used_bytes", "Working set of the container or service.", workloadLabels...)
	workloadMemoryLimit = gauge("mesh_workload_memory_limit_bytes", "Memory limit of the container.", workloadLabels...)

	moduleState  = gauge("mesh_module_state", "Always 1. The label has the state of the module's source and build.", "module", "state")
	moduleHealth = gauge("mesh_module_health",
		"Always 1. The labels have the verdict that mesh status and the dashboard show; reason is empty without a problem.", "module", "health", "state", "reason")
	replicasReady  = gauge("mesh_module_replicas_ready", "Healthy replicas on reachable nodes.", "module")
	replicasWanted = gauge("mesh_module_replicas_wanted", "Replicas that the module should have.", "module")

	buildsUnfinished  = gauge("mesh_builds_unfinished", "Builds that are queued or running.")
	buildersConnected = gauge("mesh_builders_connected",
		"Builders that are connected to the broker. Absent while the broker's management API fails.")

	releasesUnfinished = gauge("mesh_releases_unfinished", "Releases that are queued, running or rolling back.", "module")
	releaseAge         = gauge("mesh_release_unfinished_age_seconds", "Age of the oldest unfinished release, or 0.", "module")
	releaseFinished    = gauge("mesh_release_last_finished_timestamp_seconds", "When the last release finished.", "module")
	releaseDuration    = gauge("mesh_release_last_duration_seconds", "Time from the request to the end of the last finished release.", "module")
	releaseSucceeded   = gauge("mesh_release_last_succeeded",
		"Whether the last finished release succeeded. A cancelled release counts as failed, and an unconfirmed push does not.", "module")

	// Prometheus reserves the label "job" for the scrape configuration.
	jobActive      = gauge("mesh_job_active_runs", "Runs that have not ended.", "module", "name")
	jobNext        = gauge("mesh_job_next_run_timestamp_seconds", "When the next scheduled run is due.", "module", "name")
	jobSucceeded   = gauge("mesh_job_last_succeeded", "Whether the last run succeeded, ignoring skipped and cancelled runs.", "module", "name")
	jobDuration    = gauge("mesh_job_last_duration_seconds", "Duration of the last run.", "module", "name")
	jobLastSuccess = gauge("mesh_job_last_success_timestamp_seconds", "When the last successful run ended.", "module", "name")

	certificateExpiry = gauge("mesh_certificate_expiry_timestamp_seconds",
		"When the certificate expires. The source is mesh, acme or supplied for routes, "+
			"and server for the control plane, which is checked every 10 minutes.", "name", "source")
	certificateRenewal = gauge("mesh_certificate_renewal_timestamp_seconds", "When Mesh is due to renew a route's certificate.", "name", "source")
	orderFailed        = gauge("mesh_certificate_order_failed", "Whether the last ACME order for the host name failed.", "name")
)

// series holds the values of one scrape. It is an unchecked [prometheus.Collector].
type series []prometheus.Metric

func (series) Describe(chan<- *prometheus.Desc) {}

func (s series) Collect(to chan<- prometheus.Metric) {
	for _, m := range s {
		to <- m
	}
}

func (s *series) add(m metric, value float64, labels ...string) {
	// NewConstMetric rejects only invalid UTF-8, which PostgreSQL does not store, or the wrong number of labels.
	*s = append(*s, prometheus.MustNewConstMetric(m.desc, m.kind, value, labels...))
}

func (s *series) addBool(m metric, value bool, labels ...string) {
	if value {
		s.add(m, 1, labels...)
	} else {
		s.add(m, 0, labels...)
	}
}

// addBytes, addCores and addTime add nothing for an unknown value, so that it is not mistaken for zero.
func (s *series) addBytes(m metric, bytes *int64, labels ...string) {
	if bytes != nil {
		s.add(m, float64(*bytes), labels...)
	}
}

func (s *series) addCores(m metric, millicores *int64, labels ...string) {
	if millicores != nil {
		s.add(m, float64(*millicores)/1000, labels...)
	}
}

func (s *series) addTime(m metric, at *time.Time, labels ...string) {
	if at != nil && !at.IsZero() {
		s.add(m, float64(at.Unix()), labels...)
	}
}
