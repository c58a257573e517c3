package ingress

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// recordedRequests returns the sum of the minutes in the node's files, including the current one.
func (n *node) recordedRequests() (sum control.Requests, modules map[string]bool) {
	modules = map[string]bool{}
	for _, minute := range n.Traffic(time.Now().Add(time.Minute)) {
		for module, requests := range minute.Modules {
			sum, modules[module] = sum.Plus(1, requests), true
		}
	}
	return sum, modules
}

func TestTrafficCountsForwardedRequestsOnceAcrossARestart(t *testing.T) {
	nodes := startMesh(t, 2)
	front, back := nodes[0], nodes[1]
	back.deploy(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(map[string]int{"/": 200, "/missing": 404, "/broken": 500}[r.URL.Path])
	})
	for range 2 {
		conn := front.dial(true)
		for path, want := range map[string]string{"/": "200", "/missing": "404", "/broken": "500"} {
			expect(t, "response", send(conn, "GET "+path, shop), want)
		}
		send(conn, "GET /", "unrouted.test")
		eventually(t, "the end of the requests", func() bool { return front.server.active.Load() == 0 })
		conn.Close()
		front.shutdown()
		front.start()
	}
	back.shutdown()

	sum, modules := front.recordedRequests()
	var timed int64
	for _, n := range sum.Latency {
		timed += n
	}
	expect(t, "requests, errors and durations", [3]int64{sum.Count, sum.Errors, timed}, [3]int64{6, 2, 6})
	expect(t, "modules", string(must(json.Marshal(modules))), `{"shop":true}`)
	sum, _ = back.recordedRequests()
	expect(t, "requests on the replica's node", sum.Count, 0)
}

func TestTrafficKeepsTheLastMinutesAndSkipsDamagedFiles(t *testing.T) {
	client, m := control.Client{Dir: t.TempDir()}, newMetrics(&Server{})
	recorder, start := newTrafficRecorder(Config{Dir: client.Dir}, m), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, elapsed := range []time.Duration{time.Millisecond, 7 * time.Millisecond, 0, time.Minute, time.Millisecond} {
		if elapsed > 0 {
			m.observe(&exchange{route: &route{module: "shop"}, status: http.StatusOK}, elapsed)
		}
		check(t, recorder.record(start.Add(time.Duration(i)*time.Minute)))
	}
	damaged := filepath.Join(client.Dir, "traffic", "damaged.json")
	check(t, os.WriteFile(damaged, []byte("[{"), 0o600))
	expect(t, "traffic", string(must(json.Marshal(client.Traffic(start.Add(270*time.Second))))),
		`[{"start":"2030-01-01T00:01:00Z","modules":{"shop":{"count":1,"latency":[0,1]}}},{"start":"2030-01-01T00:02:00Z"},`+
			`{"start":"2030-01-01T00:03:00Z","modules":{"shop":{"count":1,"latency":[0,0,0,0,0,0,0,0,0,0,0,1]}}}]`)

	check(t, os.Chtimes(damaged, time.Time{}, time.Now().Add(-time.Hour)))
	check(t, recorder.record(start.Add(5*time.Minute)))
	expect(t, "files", len(must(os.ReadDir(filepath.Dir(damaged)))), 1)
	expect(t, "minutes in memory", len(recorder.minutes), control.TrafficMinutes+1)
}
