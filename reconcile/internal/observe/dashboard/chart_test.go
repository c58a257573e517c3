package dashboard

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestChartLeavesAGapForMissingReports(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	point := func(minute int, cpu int64) api.UsagePoint {
		return api.UsagePoint{At: start.Add(time.Duration(minute) * time.Minute), Used: api.Use{CPU: &cpu}}
	}
	history := api.UsageHistoryOut{
		From: start, To: start.Add(4 * time.Minute), StepSeconds: 60, Total: api.Use{CPU: new(int64(2000))},
		Points: []api.UsagePoint{point(0, 0), point(1, 500), point(3, 2500)},
	}
	c := newChart("CPU", history, api.Use{CPU: new(int64(1500))}, func(u api.Use) *int64 { return u.CPU }, formatCores)
	if want := "M 0.0,100.0 70.0,75.0h0M 210.0,0.0h0"; c.Curve != want {
		t.Errorf("curve = %q, want %q", c.Curve, want)
	}
	if want := "1.50 cores of 2 cores"; c.Amount != want || c.Peak != 100 {
		t.Errorf("amount = %q, peak = %d; want %q and 100", c.Amount, c.Peak, want)
	}
	if c := newChart("Disk", history, api.Use{}, func(u api.Use) *int64 { return u.Disk }, formatBytes); c.Curve != "" || c.Now != nil {
		t.Errorf("chart without measurements = %+v, want an empty one", c)
	}
}
