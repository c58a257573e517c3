package ingress_test

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// BenchmarkIngressCounting compares with the last release that counted only statuses.
func BenchmarkIngressCounting(b *testing.B) {
	const target = 0.97
	site := newSite(b, 1000)
	current := site.startMesh(b, "mesh", nil)
	released := site.startRelease(b, testenv.Version6, nil)
	requireShare(b, "HTTP1-GET", site, current, released, target)
	requireShare(b, "ThroughPeer", site, site.startMesh(b, "mesh", current), site.startRelease(b, testenv.Version6, released), target)
}

// BenchmarkIngressMixedPeers forwards in both directions between this ingress and one that has no reports. It fails if a request does.
func BenchmarkIngressMixedPeers(b *testing.B) {
	site := newSite(b, clients)
	toReleased := site.startMesh(b, "mesh", site.startRelease(b, testenv.Version6, nil))
	fromReleased := site.startRelease(b, testenv.Version6, site.startMesh(b, "mesh", nil))
	compare(b, site, workload{body: payload}, []*proxy{toReleased, fromReleased})
}

// BenchmarkIngressMillionPaths compares the peak memory with that of the last release that retained no paths.
func BenchmarkIngressMillionPaths(b *testing.B) {
	const target = 5.0 // MB
	site := newSite(b, clients)
	current := site.startMesh(b, "mesh", nil)
	released := site.startRelease(b, testenv.Version6, nil)
	var extra float64
	b.Run("HTTP1-GET", func(b *testing.B) {
		peak := scan(b, site, current)
		baseline := scan(b, site, released)
		extra = peak - baseline
		b.ReportMetric(peak, "peak-MB-"+current.name)
		b.ReportMetric(baseline, "peak-MB-"+released.name)
		b.ReportMetric(extra, "MB-over-"+released.name)
		b.ReportMetric(0, "ns/op")
	})
	if extra > target {
		b.Errorf("a million paths cost %.1f MB more than in %s, want at most %g", extra, released.name, target)
	}
}

// scan requests a million different paths, and returns the proxy's peak memory in MB. Each client has its own route.
func scan(b *testing.B, site *site, p *proxy) float64 {
	var w workload
	transport := w.transport(site, p)
	defer transport.CloseIdleConnections()
	var group errgroup.Group
	for client := range clients {
		group.Go(func() error {
			for i := client; i < 1_000_000; i += clients {
				if err := w.request(transport, fmt.Sprintf("%s/articles/%064d", hostName(client), i)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	check(b, group.Wait())
	return float64(p.cost(b).Memory) / 1e6
}
