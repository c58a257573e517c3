package work

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"pgregory.net/rapid"
)

func noopReconciler(name, shardBy, role string) Reconciler {
	return Reconciler{Name: name, ShardBy: shardBy, Role: role,
		Run: func(context.Context, *Run, string) (string, error) { return Done, nil }}
}

// waitForShardBalance waits until each runner has leased exactly the shards that [Owner] assigns to it, and
// returns the number of shards per runner.
func waitForShardBalance(t *testing.T, runners ...*Runner) []int {
	t.Helper()
	counts := make([]int, len(runners))
	eventually(t, "every shard is held by its owner", func() bool {
		ids := make([]string, len(runners))
		for i, r := range runners {
			ids[i] = r.member.id
		}
		for i, r := range runners {
			held := r.member.heldShards()
			counts[i] = len(held)
			var want []int16
			for shard := range Shards {
				if Owner(ids, shard) == ids[i] {
					want = append(want, int16(shard))
				}
			}
			if !slices.Equal(held, want) {
				return false
			}
		}
		return true
	})
	return counts
}

func TestRemovingWorkerMovesOnlyItsShards(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		workers := rapid.SliceOfNDistinct(rapid.StringMatching(`[a-z]{1,8}-[0-9]{1,4}`), 2, 8, rapid.ID).Draw(t, "workers")
		gone := rapid.SampledFrom(workers).Draw(t, "gone")
		rest := slices.DeleteFunc(slices.Clone(workers), func(w string) bool { return w == gone })
		for shard := range Shards {
			before, after := Owner(workers, shard), Owner(rest, shard)
			if before != gone && before != after {
				t.Fatalf("removing %s moved shard %d from %s to %s", gone, shard, before, after)
			}
		}
	})
}

func TestShardsRebalanceWhenWorkersJoinAndLeave(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	start := func(id string) (*Runner, func()) {
		config := b.runnerConfig(id, noopReconciler("widgets", ShardNode, ""))
		config.LeaseTTL = time.Second
		return b.startRunner(config)
	}
	first, _ := start("one")
	second, _ := start("two")
	waitForShardBalance(t, first, second)
	third, stop := start("three")
	for i, n := range waitForShardBalance(t, first, second, third) {
		// Expect 256/3 = 85 shards, within four standard deviations (30).
		if n < 55 || n > 115 {
			t.Errorf("worker %d holds %d of 256 shards, want 55 to 115", i, n)
		}
	}
	stop()
	waitForShardBalance(t, first, second)
}

func TestKeyRunsOnlyOnShardLeaseHolder(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var mu sync.Mutex
	ran := map[string]string{}
	runners := map[string]*Runner{}
	for _, id := range []string{"one", "two"} {
		rec := Reconciler{Name: "widgets", ShardBy: ShardNode, Run: func(ctx context.Context, run *Run, key string) (string, error) {
			holder := queryValue[string](b, `SELECT holder FROM mesh.lease_expiry WHERE name = $1`, run.Lease)
			if want := fmt.Sprintf("shard:%d", ShardOf(key)); run.Lease != want || holder != id {
				t.Errorf("%s ran %s under %s held by %s", id, key, run.Lease, holder)
			}
			mu.Lock()
			defer mu.Unlock()
			ran[key] = id
			return Done, nil
		}}
		runners[id] = NewRunner(b.runnerConfig(id, rec))
	}
	for range 2 { // two rounds of heartbeats rebalance the shards
		b.runDueKeys(runners["one"], "widgets")
		b.runDueKeys(runners["two"], "widgets")
	}
	keys := make([]string, 200)
	for i := range keys {
		keys[i] = fmt.Sprintf("node-%d", i)
		b.enqueue("widgets", keys[i])
	}
	b.drainQueue("widgets", runners["one"], runners["two"])
	workers := map[string]int{}
	for _, id := range ran {
		workers[id]++
	}
	if len(ran) != len(keys) || len(workers) != 2 {
		t.Errorf("%d of %d keys ran, by %v; want all, by both", len(ran), len(keys), workers)
	}
}

func TestSingletonRunsOnOneWorker(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var mu sync.Mutex
	runs, active, holders := 0, 0, map[string]bool{}
	for _, id := range []string{"one", "two", "three"} {
		rec := Reconciler{Name: "widgets", ShardBy: ShardNone, Run: func(ctx context.Context, run *Run, key string) (string, error) {
			if run.Lease != "singleton:widgets" || run.Shard != -1 {
				t.Errorf("lease = %s, shard = %d; want singleton:widgets, -1", run.Lease, run.Shard)
			}
			mu.Lock()
			runs, active, holders[id] = runs+1, active+1, true
			mu.Unlock()
			// Sleep, so that another worker would have time to start an overlapping run if the lease failed
			// to exclude it.
			_, _ = b.Exec(ctx, `SELECT pg_sleep(0.01)`)
			mu.Lock()
			active--
			mu.Unlock()
			return Done, nil
		}}
		config := b.runnerConfig(id, rec)
		config.LeaseTTL, config.Concurrency = time.Minute, 2 // the lease must not expire on a slow machine
		b.startRunner(config)
	}
	for i := range 100 {
		b.enqueue("widgets", fmt.Sprint(i))
	}
	eventually(t, "the queue was empty", func() bool {
		return queryValue[int](b, `SELECT count(*) FROM mesh.work`) == 0
	})
	mu.Lock()
	defer mu.Unlock()
	if runs != 100 || len(holders) != 1 {
		t.Errorf("%d runs by %v, want 100 by one worker", runs, slices.Collect(maps.Keys(holders)))
	}
}

func TestRolesHaveSeparateWorkersAndLeases(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	recs := []Reconciler{noopReconciler("widgets", ShardNode, ""), noopReconciler("placer", ShardPool, RoleScheduler)}
	controllers := NewRunner(b.runnerConfig("one", recs...))
	config := b.runnerConfig("one", recs...)
	config.Role = RoleScheduler
	schedulers := NewRunner(config)
	b.runDueKeys(controllers, "widgets")
	b.runDueKeys(schedulers, "placer")
	rows, err := b.Query(t.Context(), `SELECT id FROM mesh.workers ORDER BY id`)
	if err != nil {
		t.Fatal(err)
	}
	workers, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || !slices.Equal(workers, []string{"one", "scheduler/one"}) {
		t.Errorf("workers = %v, %v; want [one scheduler/one]", workers, err)
	}
	for _, lease := range []string{"shard:7", "scheduler/shard:7"} {
		if holder := queryValue[string](b, `SELECT holder FROM mesh.lease_expiry WHERE name = $1`, lease); holder != "one" {
			t.Errorf("holder of lease %s = %q, want one", lease, holder)
		}
	}
	if schedulers.Has("widgets") || controllers.Has("placer") {
		t.Error("a role runs another role's reconciler")
	}
}

func TestSchedulerKeysRunOnlyInSchedulerRole(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	placer, keys := scriptedReconciler("placer", Done)
	placer.Role, placer.ShardBy = RoleScheduler, ShardPool
	widgets, done := scriptedReconciler("widgets", Done)
	b.enqueue("placer", "pool-1")
	b.enqueue("widgets", "a")
	_, stop := b.startRunner(b.runnerConfig("one", placer, widgets))
	eventually(t, "the controllers' key was run", func() bool {
		return queryValue[int](b, `SELECT count(*) FROM mesh.work WHERE kind = 'widgets'`) == 0
	})
	stop()
	if len(*keys) != 0 || len(*done) != 1 {
		t.Fatalf("controllers ran placer keys %v and widgets keys %v, want none and one", *keys, *done)
	}
	config := b.runnerConfig("two", placer, widgets)
	config.Role = RoleScheduler
	b.runDueKeys(NewRunner(config), "placer")
	if !slices.Equal(*keys, []string{"pool-1"}) {
		t.Fatalf("scheduler ran %v, want [pool-1]", *keys)
	}
}

func TestRoleWithoutShardedReconcilerTakesNoShards(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	config := b.runnerConfig("one", noopReconciler("widgets", ShardNode, ""), noopReconciler("sweep", ShardNone, RoleScheduler))
	config.Role = RoleScheduler
	b.runDueKeys(NewRunner(config), "sweep")
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.workers WHERE sharded`); n != 0 {
		t.Errorf("%d sharded workers, want none", n)
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.leases WHERE name LIKE '%shard:%'`); n != 0 {
		t.Errorf("%d shard leases, want none", n)
	}
}

func TestRunHasShardLeaseAndEpoch(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ran := false
	r := b.newRunner(Reconciler{Name: "widgets", ShardBy: ShardNode, Run: func(ctx context.Context, run *Run, key string) (string, error) {
		ran = true
		epoch := queryValue[int64](b, `SELECT epoch FROM mesh.leases WHERE name = $1`, run.Lease)
		if run.Shard != ShardOf(key) || run.Lease != fmt.Sprintf("shard:%d", run.Shard) || run.Epoch != epoch || epoch == 0 {
			t.Errorf("run has shard %d, lease %s, epoch %d; want the key's shard at epoch %d", run.Shard, run.Lease, run.Epoch, epoch)
		}
		return Done, nil
	}})
	b.enqueue("widgets", "node-1")
	b.runDueKeys(r, "widgets")
	if !ran {
		t.Error("nothing ran")
	}
}

func TestStopCancelsRun(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	running := make(chan struct{})
	var once sync.Once
	_, stop := b.startRunner(b.runnerConfig("one", Reconciler{Name: "widgets", ShardBy: ShardNone, Run: func(
		ctx context.Context, _ *Run, _ string,
	) (string, error) {
		once.Do(func() { close(running) })
		<-ctx.Done()
		return "", ctx.Err()
	}}))
	b.enqueue("widgets", "a")
	<-running
	stop() // blocks until the running reconciler returns
	row, ok := b.readQueueRow("widgets", "a")
	if !ok || row.dueIn > 0 || row.attempts != 0 {
		t.Errorf("after Stop the key is %+v, %v; want it due, without a failure", row, ok)
	}
	if holder := queryValue[string](b, `SELECT holder FROM mesh.lease_expiry WHERE name = 'singleton:widgets'`); holder != "" {
		t.Errorf("the lease is still held by %s", holder)
	}
}

func TestResyncEnqueuesNodesPeriodically(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var mu sync.Mutex
	at := map[string][]time.Time{}
	config := b.runnerConfig("one", Reconciler{Name: "widgets", ShardBy: ShardNode, Run: func(_ context.Context, _ *Run, key string) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		at[key] = append(at[key], time.Now())
		return Done, nil
	}})
	config.Resync = 200 * time.Millisecond
	config.Keys = func(_ context.Context, shardBy string) ([]string, error) {
		if shardBy != ShardNode {
			t.Errorf("Keys called with %s, want node", shardBy)
		}
		return []string{"n1", "n2"}, nil
	}
	started := time.Now()
	b.startRunner(config)
	eventually(t, "each node was resynced three times", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(at["n1"]) >= 3 && len(at["n2"]) >= 3
	})
	mu.Lock()
	defer mu.Unlock()
	// Check only that the first resync is not early; how late it is depends on the machine's speed.
	if first := at["n1"][0].Sub(started); first < config.Resync {
		t.Errorf("the first resync came after %s, want at least %s", first, config.Resync)
	}
	if three := at["n1"][2].Sub(started); three < 3*config.Resync {
		t.Errorf("three resyncs took %s, want at least %s", three, 3*config.Resync)
	}
}

func TestDefaultResyncIntervalIsFiveToTenMinutes(t *testing.T) {
	t.Parallel()
	every := withDefaults(Config{}).Resync
	if every != 5*time.Minute {
		t.Fatalf("default Resync = %s, want 5m", every)
	}
	low, high := time.Hour, time.Duration(0)
	for range 10_000 {
		wait := withJitter(every)
		low, high = min(low, wait), max(high, wait)
	}
	if low < 5*time.Minute || low > 5*time.Minute+3*time.Second || high > 10*time.Minute || high < 10*time.Minute-3*time.Second {
		t.Errorf("waits between %s and %s, want 5 to 10 minutes", low, high)
	}
}

func TestResyncRestoresLostKey(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	rec.ShardBy = ShardNode
	config := b.runnerConfig("one", rec)
	config.Keys = func(context.Context, string) ([]string, error) { return []string{"n1"}, nil }
	r := NewRunner(config)
	b.enqueue("widgets", "n1")
	b.exec(`DELETE FROM mesh.work`)
	if b.runDueKeys(r, "widgets") != 0 {
		t.Fatal("a deleted row was run")
	}
	if err := r.Resync(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.runDueKeys(r, "widgets")
	if !slices.Equal(*keys, []string{"n1"}) {
		t.Errorf("ran %v, want [n1]", *keys)
	}
}

// The poll interval is one hour, so only a notification can wake the other process.
func TestAnotherProcessIsWokenByNotification(t *testing.T) {
	t.Parallel()
	for _, hooked := range []bool{true, false} {
		t.Run(fmt.Sprintf("hooked=%v", hooked), func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			ran := make(chan string, 10)
			runner := b.runnerConfig("two", Reconciler{Name: "widgets", ShardBy: ShardNone, Run: func(_ context.Context, _ *Run, key string) (string, error) {
				ran <- key
				return Done, nil
			}})
			runner.Poll = time.Hour
			b.startRunner(runner)
			b.startRunner(b.runnerConfig("one"))
			eventually(t, "the other process was listening", func() bool {
				return queryValue[int](b, `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'`) == 1
			})
			// The runner polls the queue once when it starts listening, so it could find a key without a
			// NOTIFY. Let it process one key first. It can then learn of the second key only through NOTIFY.
			b.enqueue("widgets", "first")
			<-ran
			begin := b.Tx
			if hooked {
				begin = func(ctx context.Context, fn func(pgx.Tx) error) error { return Transact(ctx, b.Pool, fn) }
			}
			err := begin(t.Context(), func(tx pgx.Tx) error {
				return b.queue.Enqueue(t.Context(), tx, "widgets", "second", time.Time{})
			})
			if err != nil {
				t.Fatal(err)
			}
			select {
			case <-ran:
			case <-time.After(30 * time.Second):
				t.Fatal("timed out waiting for the other process to run the key")
			}
		})
	}
}

// A worker must release all its leases, even if it is stopped while acquiring them.
func TestWorkerStoppedDuringStartupReleasesLeases(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i := range 40 {
		_, stop := b.startRunner(b.runnerConfig(fmt.Sprintf("w%d", i), noopReconciler("widgets", ShardNode, "")))
		time.Sleep(time.Duration(i) * time.Millisecond / 2) // stop at a different point of the first heartbeat each time
		stop()
		if held := queryValue[int](b, `SELECT count(*) FROM mesh.lease_expiry WHERE holder <> ''`); held > 0 {
			t.Fatalf("round %d: stopped worker holds %d leases, want 0", i, held)
		}
	}
}

// A steady-state heartbeat updates the worker's row and no lease rows.
func TestIdleHeartbeatWritesOneRow(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	r := b.newRunner(noopReconciler("widgets", ShardNode, ""), noopReconciler("sweep", ShardNone, ""), noopReconciler("prune", ShardNone, ""))
	b.runDueKeys(r, "widgets")
	versions := func() map[string]string {
		rows, err := b.Query(t.Context(), `
SELECT 'worker ' || id, xmin::text FROM mesh.workers
UNION ALL SELECT 'lease ' || name, xmin::text FROM mesh.leases
UNION ALL SELECT 'expiry ' || name, xmin::text FROM mesh.lease_expiry
UNION ALL SELECT 'work ' || kind || ' ' || key, xmin::text FROM mesh.work`)
		if err != nil {
			t.Fatal(err)
		}
		versions := map[string]string{}
		var row, version string
		if _, err := pgx.ForEachRow(rows, []any{&row, &version}, func() error {
			versions[row] = version
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return versions
	}
	before := versions()
	b.runDueKeys(r, "widgets")
	var written []string
	for row, version := range versions() {
		if before[row] != version {
			written = append(written, row)
		}
	}
	if !slices.Equal(written, []string{"worker one"}) {
		t.Errorf("an idle heartbeat wrote %d rows, %.200v; want worker one", len(written), written)
	}
	if held := len(r.member.epochsByLease()); held != Shards+2 {
		t.Errorf("%d leases are held, want %d", held, Shards+2)
	}
}

// A worker can hold leases in the database without knowing it, if a query's response was lost or the worker
// restarted with the same ID. The worker's next heartbeat must reacquire or release those leases.
func TestWorkerRecoversUnknownLeases(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.runDueKeys(b.newRunner(noopReconciler("widgets", ShardNode, ""), noopReconciler("sweep", ShardNone, "")), "widgets")
	restarted := b.newRunner(noopReconciler("widgets", ShardNode, ""))
	b.runDueKeys(restarted, "widgets")
	if held := len(restarted.member.heldShards()); held != Shards {
		t.Errorf("%d shards are held, want %d", held, Shards)
	}
	if epoch := queryValue[int](b, `SELECT epoch FROM mesh.leases WHERE name = 'shard:7'`); epoch != 2 {
		t.Errorf("shard 7 is at epoch %d, want 2: the previous holder must be fenced", epoch)
	}
	if holder := queryValue[string](b, `SELECT holder FROM mesh.lease_expiry WHERE name = 'singleton:sweep'`); holder != "" {
		t.Errorf("unused lease is still held by %s", holder)
	}
}

// When a worker sends no heartbeat for one TTL, another worker takes over its leases. The first worker may
// still be alive, and must then stop using them.
func TestDeadWorkerLeasesAreTakenOver(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	dead, successor := b.newRunner(noopReconciler("sweep", ShardNone, "")), NewRunner(b.runnerConfig("two", noopReconciler("sweep", ShardNone, "")))
	holds := func(r *Runner) bool {
		t.Helper()
		b.runDueKeys(r, "sweep")
		_, ok := r.member.activeLease("singleton:sweep")
		return ok
	}
	if !holds(dead) || holds(successor) {
		t.Fatal("want only the first worker to hold the lease")
	}
	b.advanceClock(7 * time.Second)
	if holds(successor) {
		t.Fatal("lease was taken over before its TTL expired")
	}
	b.advanceClock(8 * time.Second)
	if !holds(successor) {
		t.Fatal("lease was not taken over after its TTL expired")
	}
	if holds(dead) {
		t.Error("both workers hold the lease")
	}
}
