package work

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// newTimedRunner returns a runner that has the timers of Serve, but does not poll by itself.
func (b *fixture) newTimedRunner(id string, every time.Duration, results ...any) *Runner {
	rec, _ := scriptedReconciler("widgets", results...)
	rec.Periodic = []Periodic{{Key: "sweep", Every: every}}
	r := NewRunner(b.runnerConfig(id, rec))
	r.reconcilers["widgets"].timers.start(rec.Periodic)
	return r
}

// requirePollRuns polls once, as Serve does, and runs the keys.
func (b *fixture) requirePollRuns(r *Runner, want int) {
	b.t.Helper()
	if err := r.Beat(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
	l := r.reconcilers["widgets"]
	items, err := r.takeDueItems(b.t.Context(), l, nil)
	if err != nil || len(items) != want {
		b.t.Fatalf("poll = %d keys, %v; want %d", len(items), err, want)
	}
	for _, item := range items {
		r.reconcileItem(b.t.Context(), l, item, nil)
	}
}

func TestFrequentPeriodicKeyRunsWithoutWritingItsRow(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var runs atomic.Int64
	config := b.runnerConfig("one", Reconciler{
		Name: "widgets", ShardBy: ShardNone, Periodic: []Periodic{{Key: "sweep", Every: time.Millisecond}},
		Run: func(context.Context, *Run, string) (string, error) {
			runs.Add(1)
			return Done, nil
		},
	})
	config.Poll = 5 * time.Millisecond
	b.startRunner(config)
	versionAfterMoreRuns := func() string {
		want := runs.Load() + 3
		eventually(t, "the key has run again", func() bool { return runs.Load() >= want })
		return queryValue[string](b, `SELECT xmin::text FROM mesh.work`)
	}
	before := versionAfterMoreRuns()
	if after := versionAfterMoreRuns(); after != before {
		t.Errorf("the row's version = %s, want %s", after, before)
	}
}

func TestTimedKeyRunsEarlyOnlyIfEnqueuedOrTakenOver(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first := b.newTimedRunner("one", 4*time.Minute, Done)
	second := b.newTimedRunner("two", 4*time.Minute, Done)
	b.requirePollRuns(first, 1)
	b.requirePollRuns(first, 0)
	b.requirePollRuns(second, 0)

	b.enqueue("widgets", "sweep")
	b.requirePollRuns(first, 1)

	b.advanceClock(time.Minute) // the first worker's lease expires
	b.requirePollRuns(second, 1)
	b.requirePollRuns(second, 0)
}

func TestTimedKeyBacksOffAfterFailure(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	r := b.newTimedRunner("one", time.Nanosecond, Done, errors.New("broken"), Done)
	b.requirePollRuns(r, 1)
	b.requirePollRuns(r, 1)
	if row, _ := b.readQueueRow("widgets", "sweep"); row.lastError != "broken" || row.dueIn > Backoff(1) {
		t.Fatalf("row = %+v, want the error and a retry within %s", row, Backoff(1))
	}
	b.exec(`UPDATE mesh.work SET due = due + interval '1 hour'`)
	b.requirePollRuns(r, 0)

	b.exec(`UPDATE mesh.work SET due = mesh.mesh_now()`)
	b.requirePollRuns(r, 1)
	b.requirePollRuns(r, 1)
}
