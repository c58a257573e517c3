package main

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/mesh-control/mesh/internal/store"
)

// riverQueue adapts River, with one insert-only client and one worker client.
type riverQueue struct {
	sender, worker *store.Pool
	inserts        *river.Client[pgx.Tx]
	counter        *runCounter
}

type job struct{}

func (job) Kind() string { return "bench" }

func openRiver(ctx context.Context, url string, counter *runCounter) (benchQueue, error) {
	r := &riverQueue{counter: counter}
	var err error
	if r.sender, err = openDatabasePool(ctx, url); err != nil {
		return nil, err
	}
	if r.worker, err = openDatabasePool(ctx, url); err != nil {
		return nil, err
	}
	migrator, err := rivermigrate.New(riverpgxv5.New(r.sender.Pool), nil)
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	r.inserts, err = river.NewClient(riverpgxv5.New(r.sender.Pool), &river.Config{})
	return r, err
}

func (r *riverQueue) Enqueue(ctx context.Context, n int) error {
	jobs := make([]river.InsertManyParams, n)
	for i := range jobs {
		jobs[i].Args = job{}
	}
	_, err := r.inserts.InsertManyFast(ctx, jobs)
	return err
}

func (r *riverQueue) Work(ctx context.Context, insertRows bool) (func(), error) {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, j *river.Job[job]) error {
		r.counter.countAndSignalRun()
		if !insertRows {
			return nil
		}
		return r.worker.Tx(ctx, func(tx pgx.Tx) error {
			if err := insertBenchmarkRow(ctx, tx); err != nil {
				return err
			}
			_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, j)
			return err
		})
	}))
	client, err := river.NewClient(riverpgxv5.New(r.worker.Pool), &river.Config{
		Queues:  map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: concurrent}},
		Workers: workers,
		// These fetch intervals match River's own benchmark. Its defaults fetch at most ten times a second.
		FetchCooldown:     2 * time.Millisecond,
		FetchPollInterval: 20 * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	return func() { _ = client.Stop(context.WithoutCancel(ctx)) }, client.Start(ctx)
}

func (r *riverQueue) Left(ctx context.Context) (left bool, err error) {
	err = r.sender.QueryRow(ctx, `SELECT EXISTS (SELECT FROM river_job WHERE state IN ('available', 'running'))`).Scan(&left)
	return left, err
}

func (r *riverQueue) Size(ctx context.Context) (size, error) {
	return tableSize(ctx, r.sender, "river_job")
}

func (r *riverQueue) Close() {
	r.sender.Close()
	r.worker.Close()
}
