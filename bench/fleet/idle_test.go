package fleet_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	idleNodes = 3
	idleTime  = time.Minute // covers all frequent periodic work
	// reactionMargin allows for the phase of the polls, and for the machine's load.
	reactionMargin = 1.25
)

// compareIdle counts the queries of a controller that has nothing to do. Saving those must not delay new work.
func (c comparison) compareIdle(b *testing.B) {
	measure := func(p program) (queries, immediate, scheduled float64) {
		f := startFleet(b, p, c.hosts, idleNodes)
		defer f.stop()
		defer f.keepReachable()()
		stop := f.startMeasuring("idle")
		time.Sleep(idleTime) // the period that is measured
		used := stop()
		used.seconds = idleTime.Seconds()
		immediate, scheduled = f.measureReactions()
		b.Logf("%s: %v; finishes new work after %.1f ms, and scheduled work after %.0f ms", p.name, used, 1000*immediate, 1000*scheduled)
		return used.queries, immediate, scheduled
	}
	queriesBefore, immediateBefore, scheduledBefore := measure(c.release)
	queries, immediate, scheduled := measure(c.current)
	requireAtMost(b, "queries-of-"+baseline, queries/queriesBefore, 1.1)
	requireAtMost(b, "new-work-delay-of-"+baseline, immediate/immediateBefore, reactionMargin)
	requireAtMost(b, "scheduled-work-delay-of-"+baseline, scheduled/scheduledBefore, reactionMargin)
}

// measureReactions returns the median seconds from the due time of a key to the end of its run. The controller learns of immediate
// work from a notification, as from another controller, and finds scheduled work by polling. The keys name no node, so a run is short.
func (f *fleet) measureReactions() (immediate, scheduled float64) {
	const keys = 50
	const spacing = 100 * time.Millisecond // spreads the keys evenly between the polls
	ctx := f.b.Context()
	queue := work.NewQueue("bench")
	f.exec(`
CREATE TABLE public.finished (key text, delay interval);
CREATE FUNCTION public.record_finished() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN INSERT INTO public.finished VALUES (OLD.key, clock_timestamp() - OLD.due); RETURN NULL; END $$;
CREATE TRIGGER record_finished AFTER DELETE ON mesh.work FOR EACH ROW EXECUTE FUNCTION public.record_finished()`)
	enqueue := func(key string, due time.Time) {
		must(f.b, f.pool.Tx(ctx, func(tx pgx.Tx) error { return queue.Enqueue(ctx, tx, extension.ComposeKind, key, due) }))
	}
	median := func(prefix string) (seconds float64) {
		f.awaitDueWork()
		must(f.b, f.pool.QueryRow(ctx, `
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY extract(epoch FROM delay)) FROM public.finished WHERE starts_with(key, $1)`, prefix).Scan(&seconds))
		return seconds
	}
	for i := range keys {
		enqueue(fmt.Sprint("immediate-", i), time.Time{})
		time.Sleep(spacing) // so that each key needs its own notification
	}
	immediate = median("immediate-")
	first := time.Now().Add(time.Second)
	for i := range keys {
		enqueue(fmt.Sprint("scheduled-", i), first.Add(time.Duration(i)*spacing))
	}
	return immediate, median("scheduled-")
}
