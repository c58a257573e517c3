package simulator_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// A machine without a battery-backed clock can reboot with its time set back by hours.
func TestWorkResumesAfterRestartWithEarlierClock(t *testing.T) {
	t.Parallel()
	runs := 0
	s := simulator.New(t, extension.Config{Extensions: []extension.Extension{{
		Name: "counter", Reconcilers: []extension.Reconciler{{
			Name: "counter", ShardBy: extension.ShardNone, Periodic: []extension.Periodic{{Key: "all", Every: time.Minute}},
			Run: func(context.Context, *extension.Run, string) (string, error) { runs++; return extension.Done, nil },
		}},
	}}})
	s.Advance(10 * time.Minute)
	if runs != 11 {
		t.Errorf("ran %d times in 10 minutes, want 11", runs)
	}
	before := s.Hosts[0]
	s.Advance(-6 * time.Hour)
	s.Kill(before)
	s.AddController()
	runs = 0
	s.Advance(10 * time.Minute)
	if runs < 9 {
		t.Errorf("ran %d times in the 10 minutes after the restart, want at least 9", runs)
	}
}

func TestAdvanceNeverPassesItsEnd(t *testing.T) {
	t.Parallel()
	var last time.Time
	s := simulator.New(t, extension.Config{Extensions: []extension.Extension{{
		Name: "timer", Reconcilers: []extension.Reconciler{{
			Name: "timer", ShardBy: extension.ShardNone,
			Run: func(_ context.Context, run *extension.Run, _ string) (string, error) {
				last = run.Clock.Now()
				return extension.Done, nil
			},
		}},
	}}})
	end := s.Now().Add(4 * time.Second)
	for _, early := range []time.Duration{2 * time.Millisecond, time.Millisecond} { // two jobs due 1 ms apart, which is less than one clock step of Advance
		err := s.Context().Transact(t.Context(), func(tx pgx.Tx) error {
			return s.Context().Work.Enqueue(t.Context(), tx, "timer", early.String(), end.Add(-early))
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	s.Advance(4 * time.Second)
	if !last.Equal(end) {
		t.Errorf("last run at %s, want %s", last, end)
	}
}
