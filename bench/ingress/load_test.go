package ingress_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

var payload = strings.Repeat("x", 1024)

// workload describes clients that each send one HTTPS request after another.
type workload struct {
	name, body       string
	http2, reconnect bool
	target           float64 // for the throughput relative to nginx
}

func (w workload) transport(site *site, p *proxy) *http.Transport {
	return &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", p.address) },
		// Offering one key exchange makes every proxy use the same.
		TLSClientConfig:   &tls.Config{RootCAs: site.roots, CurvePreferences: []tls.CurveID{tls.X25519}},
		ForceAttemptHTTP2: w.http2, DisableKeepAlives: w.reconnect, DisableCompression: true, MaxIdleConnsPerHost: clients,
	}
}

// run measures one round. The clients' hosts are spread evenly over the routes.
func (w workload) run(b *testing.B, site *site, p *proxy) (perSecond float64, p99, cpuPerRequest time.Duration) {
	transport := w.transport(site, p)
	defer transport.CloseIdleConnections()
	var group errgroup.Group
	latencies := make([][]time.Duration, clients)
	start := time.Now().Add(roundTime / 5) // after a warm-up
	for i := range clients {
		host := hostName(i * len(site.table.Routes) / clients)
		group.Go(func() error {
			for sent := time.Now(); sent.Sub(start) < roundTime; sent = time.Now() {
				if err := w.request(transport, host); err != nil {
					return fmt.Errorf("%s: %w", p.name, err)
				}
				if sent.After(start) {
					latencies[i] = append(latencies[i], time.Since(sent))
				}
			}
			return nil
		})
	}
	time.Sleep(time.Until(start)) // leaves the warm-up out of the CPU time
	before := p.cost(b).Processor
	check(b, group.Wait())
	all := slices.Concat(latencies...)
	if len(all) == 0 {
		b.Fatalf("%s answered no request in %s", p.name, roundTime)
	}
	return float64(len(all)) / roundTime.Seconds(), percentile(all, 99), (p.cost(b).Processor - before) / time.Duration(len(all))
}

// request sends one request to a host name, which a path may follow.
func (w workload) request(transport *http.Transport, target string) error {
	method := http.MethodGet
	if w.body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequest(method, "https://"+target, strings.NewReader(w.body))
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	n, err := io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK || int(n) != len(payload) || w.http2 != (response.ProtoMajor == 2) {
		return fmt.Errorf("%s: unexpected response: %s %s with %d bytes", target, response.Proto, response.Status, n)
	}
	return err
}
