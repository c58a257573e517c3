package monitoring

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

// collect reads the fleet's metrics. A failed collector loses only its own. The collectors run in sequence, so that a
// scrape takes one connection from a database pool that may have only four.
func (m *Monitoring) collect(ctx context.Context) series {
	var s series
	for _, collector := range []struct {
		name    string
		collect func(context.Context, *series) error
	}{
		{"nodes", m.collectNodes}, {"workloads", m.collectWorkloads}, {"releases", m.collectReleases}, {"jobs", m.collectJobs},
		{"certificates", m.collectRouteCertificates}, {"status", m.collectStatus}, {"servers", m.collectServerCertificates},
	} {
		err := collector.collect(ctx, &s)
		if err != nil && ctx.Err() == nil {
			m.ext.Log.Warn("failed to collect metrics", "collector", collector.name, "error", err)
		}
		s.addBool(collectorSuccess, err == nil, collector.name)
	}
	return s
}

func (m *Monitoring) collectNodes(ctx context.Context, s *series) error {
	nodes, err := readNodes(ctx, m.ext.Store)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		total := n.describe().Total
		s.addBool(nodeUp, n.reachable, n.node)
		s.addTime(nodeLastReport, &n.at, n.node)
		s.addCores(nodeCPUUsed, n.used.CPUMinute, n.node)
		s.addCores(nodeCPU, total.CPU, n.node)
		s.addBytes(nodeMemoryUsed, n.used.Memory, n.node)
		s.addBytes(nodeMemory, total.Memory, n.node)
		s.addBytes(nodeDiskUsed, n.used.Disk, n.node)
		s.addBytes(nodeDisk, total.Disk, n.node)
	}
	return nil
}

func (m *Monitoring) collectWorkloads(ctx context.Context, s *series) error {
	workloads, err := readWorkloads(ctx, m.ext.Store, api.WorkloadUsageIn{})
	if err != nil {
		return err
	}
	for _, w := range workloads {
		labels := []string{w.Module, w.Node, w.Resource}
		s.addBool(workloadHealthy, schema.ResourceStatus{Phase: w.Phase}.Ready(), labels...)
		s.add(workloadRestarts, float64(w.Restarts), labels...)
		s.addCores(workloadCPUUsed, w.Used.CPU, labels...)
		s.addCores(workloadCPULimit, w.Limit.CPU, labels...)
		s.addBytes(workloadMemoryUsed, w.Used.Memory, labels...)
		s.addBytes(workloadMemoryLimit, w.Limit.Memory, labels...)
	}
	return nil
}

func (m *Monitoring) collectStatus(ctx context.Context, s *series) error {
	status, err := api.SystemStatus.Do(ctx, m.ext.API, api.None{})
	if err != nil {
		return err
	}
	for _, n := range status.Nodes {
		s.add(nodeState, 1, n.Name, n.State)
		s.add(nodeInfo, 1, n.Name, n.Address, n.Host)
		s.addBool(nodeCordoned, n.Cordoned != "", n.Name)
	}
	for _, module := range status.Modules {
		s.add(moduleState, 1, module.Module, module.State)
	}
	for _, h := range status.Health {
		var reason string
		if h.Problem != nil {
			reason = h.Problem.Fault.Reason
		}
		s.add(moduleHealth, 1, h.Module, h.Health, h.State, reason)
	}
	for _, r := range status.Replicas {
		s.add(replicasReady, float64(r.Ready), r.Module)
		s.add(replicasWanted, float64(r.Wanted), r.Module)
	}
	var connected float64
	for _, builder := range status.Builders {
		if builder.Connected {
			connected++
		}
	}
	if !slices.ContainsFunc(status.Builders, func(b api.Builder) bool { return b.ConnectionUnknown }) {
		s.add(buildersConnected, connected)
	}
	s.add(buildsUnfinished, float64(status.Queue))
	return nil
}

func (m *Monitoring) collectReleases(ctx context.Context, s *series) error {
	modules, err := releases.Summaries(ctx, m.ext.Store)
	if err != nil {
		return err
	}
	for _, r := range modules {
		s.add(releasesUnfinished, float64(r.Unfinished), r.Module)
		s.add(releaseAge, r.UnfinishedFor.Seconds(), r.Module)
		if r.Last != nil {
			s.addBool(releaseSucceeded, !r.Last.Failed(), r.Module)
			s.addTime(releaseFinished, &r.Last.Finished, r.Module)
			s.add(releaseDuration, r.Last.Finished.Sub(r.Last.Created).Seconds(), r.Module)
		}
	}
	return nil
}

func (m *Monitoring) collectJobs(ctx context.Context, s *series) error {
	deployed, err := jobs.Summaries(ctx, m.ext.Store)
	if err != nil {
		return err
	}
	for _, j := range deployed {
		s.add(jobActive, float64(j.Active), j.Module, j.Job)
		s.addTime(jobNext, j.Next, j.Module, j.Job)
		s.addTime(jobLastSuccess, j.LastSucceeded, j.Module, j.Job)
		if j.LastState != nil {
			s.addBool(jobSucceeded, *j.LastState == api.JobSucceeded, j.Module, j.Job)
		}
		if j.LastStarted != nil {
			s.add(jobDuration, j.LastEnded.Sub(*j.LastStarted).Seconds(), j.Module, j.Job)
		}
	}
	return nil
}

func (m *Monitoring) collectRouteCertificates(ctx context.Context, s *series) error {
	listed, err := api.CertificateList.Do(ctx, m.ext.API, api.None{})
	if err != nil {
		return err
	}
	failed := map[string]bool{}
	for _, c := range listed.Certificates {
		if c.Source != api.CertificateFromOperator {
			failed[c.Name] = false
		}
		s.addTime(certificateExpiry, &c.Expires, c.Name, c.Source)
		s.addTime(certificateRenewal, &c.Renews, c.Name, c.Source)
	}
	for _, order := range listed.Orders {
		failed[order.Host] = order.Error != ""
	}
	for host := range failed {
		s.addBool(orderFailed, failed[host], host)
	}
	return nil
}

// expiryCacheTime is how long server certificates are cached, because reading them takes a connection to each server.
const expiryCacheTime = 10 * time.Minute

type expiryCache struct {
	sync.Mutex
	readAt   time.Time
	byServer map[string]time.Time
}

func (m *Monitoring) collectServerCertificates(ctx context.Context, s *series) error {
	m.expiries.Lock()
	defer m.expiries.Unlock()
	if now := m.ext.Clock.Now(); now.Sub(m.expiries.readAt).Abs() > expiryCacheTime {
		byServer, err := m.config.ServerExpiries(ctx)
		if err != nil {
			return err
		}
		m.expiries.byServer, m.expiries.readAt = byServer, now
	}
	for server, expires := range m.expiries.byServer {
		s.addTime(certificateExpiry, &expires, server, "server")
	}
	return nil
}
