package work

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/store"
)

func TestOneQueryWakesOnlyTheReconcilersWithDueWork(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	names := []string{"idle", "due", "later", "timed"}
	var reconcilers []Reconciler
	for _, name := range names {
		reconcilers = append(reconcilers, Reconciler{Name: name, ShardBy: ShardNone})
	}
	r := NewRunner(b.runnerConfig("two", reconcilers...)) // it has another queue, so enqueuing does not wake it
	r.reconcilers["timed"].timers.start([]Periodic{{Key: "sweep", Every: time.Second}})
	b.enqueue("due", "a")
	b.enqueue("of another role", "a")
	b.enqueueAt("later", "a", time.Now().Add(time.Hour))

	ctx, statements := store.CountQueries(t.Context())
	if err := r.wakeDueReconcilers(ctx); err != nil {
		t.Fatal(err)
	}
	woken := slices.DeleteFunc(names, func(name string) bool { return len(r.reconcilers[name].wake) == 0 })
	if want := []string{"due", "timed"}; !slices.Equal(woken, want) {
		t.Errorf("woken = %v, want %v", woken, want)
	}
	if got := statements.Load(); got != 2 {
		t.Errorf("statements = %d, want 2: the planner's settings and the query", got)
	}
}
