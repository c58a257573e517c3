package main

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
)

// meshQueue adapts Mesh's work queue. The sender and the worker each have their own queue and pool, as they
// would in separate processes.
type meshQueue struct {
	sender, worker *store.Pool
	queue          *work.Queue
	stop           func()
	counter        *runCounter
	next           int
}

func openMeshQueue(ctx context.Context, url string, counter *runCounter) (benchQueue, error) {
	m := &meshQueue{queue: work.NewQueue("sender"), counter: counter}
	var err error
	if m.sender, err = openDatabasePool(ctx, url); err != nil {
		return nil, err
	}
	if m.worker, err = openDatabasePool(ctx, url); err != nil {
		return nil, err
	}
	if err := store.Migrate(ctx, m.sender, "mesh", work.Migrations()); err != nil {
		return nil, err
	}
	// The enqueueing side also needs a work runner. It processes no jobs, and only notifies workers of new
	// ones.
	m.stop = startWorkQueueRunner(ctx, work.Config{Store: m.sender, Queue: m.queue, ID: "sender"})
	return m, nil
}

func openDatabasePool(ctx context.Context, url string) (*store.Pool, error) {
	return store.Open(ctx, url+"&pool_max_conns="+strconv.Itoa(connections))
}

func startWorkQueueRunner(ctx context.Context, config work.Config) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		work.NewRunner(config).Serve(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func (m *meshQueue) Enqueue(ctx context.Context, n int) error {
	keys := make([]string, n)
	for i := range keys {
		m.next = (m.next + 1) % nodes
		keys[i] = "node-" + strconv.Itoa(m.next)
	}
	return work.Transact(ctx, m.sender, func(tx pgx.Tx) error {
		return m.queue.EnqueueMany(ctx, tx, "bench", keys)
	})
}

func (m *meshQueue) Work(ctx context.Context, insertRows bool) (func(), error) {
	return startWorkQueueRunner(ctx, work.Config{
		Store: m.worker, Queue: work.NewQueue("worker"), ID: "worker", Concurrency: concurrent,
		Reconcilers: []work.Reconciler{{Name: "bench", ShardBy: work.ShardNode, Run: func(ctx context.Context, run *work.Run, key string) (string, error) {
			m.counter.countAndSignalRun()
			if !insertRows {
				return work.Done, nil
			}
			return work.Done, run.Tx(ctx, func(tx pgx.Tx) error { return insertBenchmarkRow(ctx, tx) })
		}}},
	}), nil
}

func (m *meshQueue) Left(ctx context.Context) (left bool, err error) {
	err = m.sender.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.work)`).Scan(&left)
	return left, err
}

func (m *meshQueue) Size(ctx context.Context) (size, error) {
	return tableSize(ctx, m.sender, "mesh.work")
}

func (m *meshQueue) Close() {
	m.stop()
	m.sender.Close()
	m.worker.Close()
}
