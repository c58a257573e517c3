package builds

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Limits for watching builds.
const (
	watchTimeout = 10 * time.Second
	watchPoll    = time.Second // fallback for changes recorded by another controller
	ringSize     = 4096
)

// progressFeed buffers recent build progress and wakes watchers when more arrives.
type progressFeed struct {
	mu       sync.Mutex
	sequence int64
	ring     []progressEntry
	changed  chan struct{}
}

type progressEntry struct {
	sequence int64
	progress schema.Progress
}

func newProgressFeed() *progressFeed { return &progressFeed{changed: make(chan struct{})} }

// notifyWatchers wakes all watchers, after buffering progress if it is not nil.
func (f *progressFeed) notifyWatchers(_ string, progress *schema.Progress) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if progress != nil {
		f.sequence++
		f.ring = append(f.ring, progressEntry{f.sequence, *progress})
		if len(f.ring) > ringSize {
			f.ring = slices.Clone(f.ring[len(f.ring)-ringSize:])
		}
	}
	close(f.changed)
	f.changed = make(chan struct{})
}

// readSince returns the given builds' progress after cursor, the new cursor, and a channel that is closed on
// the next change.
func (f *progressFeed) readSince(cursor int64, ids []string) ([]schema.Progress, int64, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if cursor > f.sequence {
		cursor = 0 // the cursor came from another controller process
	}
	var out []schema.Progress
	for _, entry := range f.ring {
		if entry.sequence > cursor && slices.Contains(ids, entry.progress.ID) {
			out = append(out, entry.progress)
		}
	}
	return out, f.sequence, f.changed
}

// onReply handles builder messages on the reply queue. A result only wakes watchers here; onResult records
// it.
func (b *Builds) onReply(ctx context.Context, d bus.Delivery) error {
	builder, err := d.Builder()
	if err != nil {
		return b.rejectMessage(ctx, d, err.Error())
	}
	if d.Key == bus.KeyBuildResult {
		b.progress.notifyWatchers(d.CorrelationID, nil)
		return nil
	}
	var progress schema.Progress
	if err := json.Unmarshal(d.Body, &progress); err != nil || progress.ID != d.CorrelationID {
		return b.rejectMessage(ctx, d, "progress message is malformed or does not match its correlation ID")
	}
	if err := b.recordStart(ctx, progress.ID, builder); err != nil {
		b.config.Log.Warn("failed to record build start", "build", progress.ID, "error", err)
	}
	b.progress.notifyWatchers(progress.ID, &progress)
	return nil
}

// recordStart stores a build's start time and builder, once per process and build.
func (b *Builds) recordStart(ctx context.Context, id, builder string) error {
	b.mu.Lock()
	known := b.started[id]
	if len(b.started) > ringSize {
		clear(b.started)
	}
	b.started[id] = true
	b.mu.Unlock()
	if known {
		return nil
	}
	_, err := b.host.Store.Exec(ctx, `
UPDATE mesh.builds SET started_at = coalesce(started_at, mesh.mesh_now()), builder = $2
WHERE id = $1 AND outcome = ''`, id, builder)
	return err
}

// watchBuilds long-polls until one of the builds reports progress or changes state.
func (b *Builds) watchBuilds(ctx context.Context, c *extension.Context, in api.BuildWatchIn) (api.BuildWatchOut, error) {
	ctx, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	out := api.BuildWatchOut{Progress: []schema.Progress{}}
	var before string
	for round := 0; ; round++ {
		progress, cursor, changed := b.progress.readSince(in.Cursor, in.IDs)
		builds, err := queryBuilds(context.WithoutCancel(ctx), c.Store, `WHERE id = ANY($1) ORDER BY requested_at, id`, in.IDs)
		if err != nil {
			return out, err
		}
		states, open := "", false
		for _, build := range builds {
			states += build.State + " "
			open = open || build.Ended.IsZero()
		}
		if round == 0 {
			before = states
		}
		if len(progress) > 0 || !open || states != before || ctx.Err() != nil {
			out.Builds, out.Cursor = builds, cursor
			out.Progress = append(out.Progress, progress...)
			out.Consumers = b.Consumers(context.WithoutCancel(ctx))
			return out, nil
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(watchPoll):
		}
	}
}
