package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/distribution/distribution/v3/registry/storage/driver/filesystem"

	"github.com/mesh-control/mesh/registry"
)

// collectWait is how long a request waits for a garbage collection before reporting it as still running.
const collectWait = 20 * time.Second

// Collect garbage-collects a registry storage directory that no server is using. It calls beforeDelete before
// each deletion and stops if that returns an error.
func Collect(ctx context.Context, dir string, grace time.Duration, beforeDelete func(path string) error) (registry.Collected, error) {
	files := filesystem.New(filesystem.DriverParameters{RootDirectory: dir, MaxThreads: fileThreads})
	return newBlobStore(dir, deleteHookDriver{files, beforeDelete}).collectGarbage(ctx, cutoffs{unreferenced: time.Now().Add(-grace)}, false)
}

type deleteHookDriver struct {
	driver.StorageDriver
	beforeDelete func(path string) error
}

func (o deleteHookDriver) Delete(ctx context.Context, path string) error {
	if err := o.beforeDelete(path); err != nil {
		return err
	}
	return o.StorageDriver.Delete(ctx, path)
}

// garbageCollector serves the garbage collection endpoint, and runs at most one collection at a time.
type garbageCollector struct {
	store *blobStore
	log   *slog.Logger

	mu      sync.Mutex // guards last and lastID
	last    *collectRun
	lastID  int64
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
}

type collectRun struct {
	id     int64
	grace  time.Duration
	dry    bool
	done   chan struct{} // closed once result and err are set
	result registry.Collected
	err    error
}

func newGarbageCollector(store *blobStore, log *slog.Logger) *garbageCollector {
	ctx, stop := context.WithCancel(context.Background())
	return &garbageCollector{store: store, log: log, ctx: ctx, stop: stop}
}

// close cancels a running collection and waits for it. The next collection removes the remaining garbage.
func (c *garbageCollector) close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.running.Wait()
}

// ServeHTTP starts a garbage collection, or waits for one in progress. The query parameter "grace" is how
// long to keep unreferenced blobs, "dry=1" requests a dry run, and "run" is the ID of the collection to wait
// for. "orphans" replaces "grace" for the blobs of deleted manifests.
func (c *garbageCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	grace, err := time.ParseDuration(query.Get("grace"))
	if err != nil || grace < registry.MinGrace {
		registry.Refuse(w, http.StatusBadRequest, "UNSUPPORTED", "grace must be a duration of at least "+registry.MinGrace.String())
		return
	}
	orphanGrace, err := time.ParseDuration(cmp.Or(query.Get("orphans"), grace.String()))
	if err != nil || orphanGrace < 0 {
		registry.Refuse(w, http.StatusBadRequest, "UNSUPPORTED", "orphans must be a duration that is not negative")
		return
	}
	dry := query.Get("dry") == "1"
	run := c.findOrStartGarbageCollection(query.Get("run"), grace, orphanGrace, dry)
	response := registry.Collection{ID: run.id, Running: true}
	timer := time.NewTimer(collectWait)
	defer timer.Stop()
	select {
	case <-run.done:
		response.Running, response.Collected = false, run.result
		if run.err != nil {
			response.Error = run.err.Error()
		}
	case <-timer.C:
	case <-r.Context().Done():
		return
	}
	if run.grace != grace || run.dry != dry {
		// This garbage collection was started with different options than this client requested, so its
		// result does not apply. Respond "running" with no collection ID. The client will call again, which
		// starts a new collection.
		response = registry.Collection{Running: true}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response)
}

// findOrStartGarbageCollection returns the most recent garbage collection if it is in progress or has the given ID.
// Otherwise it starts a new one.
func (c *garbageCollector) findOrStartGarbageCollection(id string, grace, orphanGrace time.Duration, dry bool) *collectRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last != nil {
		select {
		case <-c.last.done:
			if id == fmt.Sprint(c.last.id) {
				return c.last
			}
		default:
			return c.last
		}
	}
	c.lastID++
	run := &collectRun{id: c.lastID, grace: grace, dry: dry, done: make(chan struct{})}
	c.last = run
	c.running.Go(func() {
		defer close(run.done)
		started := time.Now()
		run.result, run.err = c.store.collectGarbage(c.ctx, cutoffs{unreferenced: started.Add(-grace), orphaned: started.Add(-orphanGrace)}, dry)
		if run.err != nil {
			c.log.Error("garbage collection failed", "error", run.err)
		} else if !dry {
			c.log.Info("garbage collected", "blobs", run.result.Blobs, "bytes", run.result.Bytes, "took", time.Since(started))
		}
	})
	return run
}
