package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

var fourMinutes = timeline{time.Unix(0, 0), time.Unix(240, 0), time.Minute}

func TestTrafficChartsDistinguishZeroFromAGap(t *testing.T) {
	charts := trafficCharts(fourMinutes, api.ModuleUsageOut{Points: []api.ModuleUsagePoint{
		{At: time.Unix(0, 0), Traffic: &api.Traffic{Minutes: 1, Requests: 30, Errors: 1, Latency: &api.Latency{P50: 4, P95: 20}}},
		{At: time.Unix(60, 0), Traffic: &api.Traffic{Minutes: 1}},
		{At: time.Unix(120, 0)},
		{At: time.Unix(180, 0), Traffic: &api.Traffic{Minutes: 1, Requests: 15}},
	}})
	for i, want := range []string{
		"30 [M35.0,0.0 105.0,100.0h0M245.0,50.0h0]", "2 [M35.0,50.0 105.0,100.0h0M245.0,100.0h0]", "20 ms [M35.0,0.0h0 M35.0,80.0h0]",
	} {
		if got := fmt.Sprint(charts[i].Top, " ", charts[i].Curves); got != want {
			t.Errorf("%s: top and curves = %q, want %q", charts[i].Title, got, want)
		}
	}
}

func TestMarkReleasesMergesPushesAndThinsLabels(t *testing.T) {
	var got string
	for _, mark := range markReleases(fourMinutes, []api.Release{
		{ID: 9, Version: 4, Created: time.Unix(250, 0), State: api.ReleaseQueued},
		{ID: 8, Version: 3, Created: time.Unix(245, 0)}, {ID: 7, Version: 2, Created: time.Unix(234, 0)},
		{Manifest: "a", Created: time.Unix(120, 0)}, {Manifest: "a", Created: time.Unix(119, 0)}, {ID: 6, Version: 1, Created: time.Unix(-1, 0)},
	}) {
		got += fmt.Sprint(mark.Label, " ", mark.X, " ", mark.Crowded, "; ")
	}
	if want := "v3 280 false; v2 273 true; push 140 false; "; got != want {
		t.Errorf("marks = %q, want %q", got, want)
	}
}

func TestFormatAmount(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.001: "<0.01", 0.067: "0.07", 12.34: "12.3", 999.6: "1k", 1250: "1.25k", 3e6: "3M"} {
		if got := formatAmount(value); got != want {
			t.Errorf("formatAmount(%v) = %q, want %q", value, got, want)
		}
	}
}
