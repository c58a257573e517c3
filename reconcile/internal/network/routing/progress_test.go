package routing

import (
	"strings"
	"testing"
	"time"
)

func TestStuckIngressIsAWarningAndNotAwaited(t *testing.T) {
	now := time.Now()
	s := meshState{now: now, digest: "new", ingresses: []ingress{
		{node: "updating", reachable: true, confirmedAt: now},
		{node: "disk-full", reachable: true, confirmedAt: now.Add(-time.Hour)},
	}}
	got := s.readiness("shop")
	if got.Waiting != "waiting for the ingress on updating" || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "disk-full") {
		t.Errorf("readiness = %+v, want to wait for updating and warn of disk-full", got)
	}
}
