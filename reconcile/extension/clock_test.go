package extension

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClockStepsBackOnlyAfterAJump(t *testing.T) {
	for _, c := range []struct {
		name                        string
		beforeReading, afterReading time.Duration
		offset, wantStep            time.Duration
	}{
		{name: "a wait for a connection", beforeReading: 16 * time.Second},
		{name: "a slow response", afterReading: 16 * time.Second},
		{name: "the database drifts back", offset: -time.Second},
		{name: "the database drifts ahead", offset: time.Second, wantStep: time.Second},
		{name: "the database is set back", offset: -time.Hour, wantStep: -time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var tested clock
				requested := time.Now()
				tested.correct(requested, requested)
				time.Sleep(c.beforeReading)
				reading := time.Now().Add(c.offset)
				time.Sleep(c.afterReading)

				before := tested.Now()
				tested.correct(reading, requested)
				if step := tested.Now().Sub(before); step != c.wantStep {
					t.Errorf("step = %s, want %s", step, c.wantStep)
				}
				time.Sleep(maxClockDrift)
				if offset := time.Until(tested.Now()); offset != c.offset {
					t.Errorf("offset afterwards = %s, want %s", offset, c.offset)
				}
			})
		})
	}
}
