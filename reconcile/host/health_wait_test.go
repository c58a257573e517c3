package host

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

func TestProcessMustStayUpForTheDefaultUptime(t *testing.T) {
	t.Parallel()
	for crashAfter, wantStarted := range map[time.Duration]bool{1100 * time.Millisecond: false, 1300 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := newProber(nil).waitHealthy(t.Context(), healthWait{
				since: start, uptime: timing.Default.Uptime(schema.Resource{}),
				inspect: func(context.Context) (runState, error) { return runState{running: time.Since(start) < crashAfter}, nil },
			})
			if (err == nil) != wantStarted {
				t.Errorf("crash after %s: waitHealthy = %v, want started = %t", crashAfter, err, wantStarted)
			}
		})
	}
}
