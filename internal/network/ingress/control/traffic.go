package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// Each ingress process writes its recent request counts to a file of its own in trafficDir. The file outlives the
// process, so an upgrade loses no counts, and a host that restarts has no counters to compare.
const trafficDir = "traffic"

// TrafficMinutes is the number of finished minutes that [Client.Traffic] returns.
const TrafficMinutes = 3

// LatencyBounds returns the upper bounds, in seconds, of all but the last bucket of [Requests.Latency]. Controllers
// store counts by position, so the bounds cannot change.
func LatencyBounds() []float64 { return []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10} }

// Requests has the fields of schema.Requests, so one converts to the other.
type Requests struct {
	Count   int64   `json:"count"`
	Errors  int64   `json:"errors,omitempty"`
	Latency []int64 `json:"latency,omitempty"`
}

// Plus returns the sum of r and factor times other, without empty buckets at the end.
func (r Requests) Plus(factor int64, other Requests) Requests {
	latency := make([]int64, max(len(r.Latency), len(other.Latency)))
	copy(latency, r.Latency)
	for i, n := range other.Latency {
		latency[i] += factor * n
	}
	for len(latency) > 0 && latency[len(latency)-1] == 0 {
		latency = latency[:len(latency)-1]
	}
	return Requests{Count: r.Count + factor*other.Count, Errors: r.Errors + factor*other.Errors, Latency: latency}
}

// TrafficMinute holds the requests that finished during a minute. It omits the modules that had none.
type TrafficMinute struct {
	Start   time.Time           `json:"start"`
	Modules map[string]Requests `json:"modules,omitempty"`
}

// WriteTraffic replaces the file of the ingress process with the given ID, and deletes the files of processes that
// stopped long ago.
func WriteTraffic(ingressDir, id string, minutes []TrafficMinute) error {
	dir := filepath.Join(ingressDir, trafficDir)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	data, err := json.Marshal(minutes)
	if err != nil {
		return fmt.Errorf("encode request counts: %w", err)
	}
	// The file is not synced: it matters for a few minutes, and a damaged one is skipped.
	name := filepath.Join(dir, id)
	if err := os.WriteFile(name+".new", data, 0o600); err != nil {
		return err
	}
	if err := os.Rename(name+".new", name+".json"); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > 2*TrafficMinutes*time.Minute {
			os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
	return err
}

// Traffic returns the last minutes that ended before now, oldest first, summed over all ingress processes. It omits a
// minute that no process recorded.
func (c Client) Traffic(now time.Time) []TrafficMinute {
	dir, end := filepath.Join(c.Dir, trafficDir), now.Truncate(time.Minute)
	entries, _ := os.ReadDir(dir) // absent without an ingress, or with one of an earlier release
	sums := map[int64]map[string]Requests{}
	for _, entry := range entries {
		var minutes []TrafficMinute
		if filepath.Ext(entry.Name()) != ".json" || files.ReadJSON(filepath.Join(dir, entry.Name()), &minutes) != nil {
			continue
		}
		for _, minute := range minutes {
			if age := end.Sub(minute.Start); age <= 0 || age > TrafficMinutes*time.Minute {
				continue
			}
			start := minute.Start.Unix()
			if sums[start] == nil {
				sums[start] = map[string]Requests{}
			}
			for module, requests := range minute.Modules {
				sums[start][module] = sums[start][module].Plus(1, requests)
			}
		}
	}
	var all []TrafficMinute
	for _, start := range slices.Sorted(maps.Keys(sums)) {
		all = append(all, TrafficMinute{time.Unix(start, 0).UTC(), sums[start]})
	}
	return all
}
