package source

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/internal/git"
)

// metrics counts requests to git remotes. The outcome label is "ok" or a [git.Reason]; it never contains a
// repository URL.
type metrics struct {
	lsRemote *prometheus.CounterVec
	fetch    *prometheus.CounterVec
	bytes    prometheus.Counter
}

func newMetrics(registry prometheus.Registerer) *metrics {
	m := &metrics{
		lsRemote: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_git_ls_remote_total", Help: "Polls of a repository's refs, by outcome: ok, cancelled or a reason code.",
		}, []string{"outcome"}),
		fetch: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_git_fetch_total", Help: "Git fetches, by outcome: ok, cancelled or a reason code.",
		}, []string{"outcome"}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mesh_git_fetch_bytes_total", Help: "Bytes of packs received.",
		}),
	}
	if registry != nil {
		registry.MustRegister(m.lsRemote, m.fetch, m.bytes)
	}
	return m
}

func metricLabelForError(err error) string {
	if err == nil {
		return "ok"
	}
	if reason := git.ReasonOf(err); reason != "" {
		return string(reason)
	}
	return "cancelled"
}
