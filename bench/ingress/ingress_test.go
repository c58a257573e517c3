// Package ingress_test compares mesh-ingress with nginx, HAProxy, Caddy and Traefik on loopback.
package ingress_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	clients   = 32
	rounds    = 7
	roundTime = time.Second
	maxMemory = 50e6 // bytes
)

func TestMain(m *testing.M) { testenv.Run(m) }

// BenchmarkIngress ignores b.N. The proxies take turns, and a ratio is the median of the rounds' ratios, so that other
// load on the machine affects them alike.
func BenchmarkIngress(b *testing.B) {
	site := newSite(b, 1000)
	mesh := site.startMesh(b, "mesh", nil)
	proxies := append([]*proxy{mesh}, site.startBaselines(b)...)
	post := workload{name: "HTTP1-POST", body: payload, target: 0.8}
	for _, w := range []workload{
		{name: "HTTP1-GET", target: 0.8}, post, {name: "HTTP2-GET", http2: true, target: 0.6}, {name: "NewConnections", reconnect: true},
	} {
		var ratios map[string]float64
		b.Run(w.name, func(b *testing.B) { ratios = compare(b, site, w, proxies) })
		if ratio, measured := ratios["nginx"]; measured && ratio < w.target { // here, because a failed benchmark prints no figures
			b.Errorf("%s reaches %.2f of nginx's throughput, want at least %g", w.name, ratio, w.target)
		}
	}
	if memory := mesh.cost(b).Memory; memory >= maxMemory {
		b.Errorf("the ingress used %d bytes, want less than %.0f", memory, maxMemory)
	}
	front := site.startMesh(b, "forwarded", mesh)
	b.Run("ThroughPeer", func(b *testing.B) { compare(b, site, post, []*proxy{front, mesh}) })
}

// requireShare runs a sub-benchmark, and fails unless current reaches a share of the throughput of released.
func requireShare(b *testing.B, name string, site *site, current, released *proxy, target float64) {
	var ratios map[string]float64
	b.Run(name, func(b *testing.B) { ratios = compare(b, site, workload{}, []*proxy{current, released}) })
	if ratio, measured := ratios[released.name]; measured && ratio < target {
		b.Errorf("%s reaches %.3f of the throughput of %s, want at least %g", name, ratio, released.name, target)
	}
}

// BenchmarkIngressOneRoute leaves out the cost of finding a route.
func BenchmarkIngressOneRoute(b *testing.B) {
	site := newSite(b, 1)
	compare(b, site, workload{}, append([]*proxy{site.startMesh(b, "mesh", nil)}, site.startBaselines(b)...))
}

// compare reports each proxy's results, and the first one's relative to the others. It returns the throughput ratios by name.
func compare(b *testing.B, site *site, w workload, proxies []*proxy) map[string]float64 {
	ratios := map[string]float64{}
	rates, p99s, costs := make([][]float64, len(proxies)), make([][]float64, len(proxies)), make([][]float64, len(proxies))
	for round := range rounds {
		for turn := range proxies {
			i := (round + turn) % len(proxies)
			rate, p99, cpu := w.run(b, site, proxies[i])
			costs[i] = append(costs[i], cpu.Seconds()*1e6)
			rates[i], p99s[i] = append(rates[i], rate), append(p99s[i], p99.Seconds()*1000)
		}
	}
	for i, p := range proxies {
		b.ReportMetric(percentile(rates[i], 50), "req/s-"+p.name)
		b.ReportMetric(percentile(p99s[i], 50), "p99-ms-"+p.name)
		b.ReportMetric(percentile(costs[i], 50), "cpu-µs/req-"+p.name)
		b.ReportMetric(float64(p.cost(b).Memory)/1e6, "peak-MB-"+p.name) // since it started
		if i > 0 {
			ratios[p.name] = medianRatio(rates[0], rates[i])
			b.ReportMetric(ratios[p.name], "req/s-of-"+p.name)
			b.ReportMetric(medianRatio(p99s[0], p99s[i]), "p99-of-"+p.name)
		}
	}
	b.ReportMetric(0, "ns/op")
	return ratios
}

func medianRatio(values, baseline []float64) float64 {
	var ratios []float64
	for i := range values {
		ratios = append(ratios, values[i]/baseline[i])
	}
	return percentile(ratios, 50)
}

func percentile[T cmp.Ordered](values []T, p int) T {
	return slices.Sorted(slices.Values(values))[len(values)*p/100]
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
