package builds

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Limits for watching builds.
const (
	watchTimeout = 10 * time.Second
	watchPoll    = time.Second // database poll interval, to notice builds that another controller updated
	ringSize     = 4096
)

// progressFeed buffers recent build progress and wakes watchers when more arrives.
type progressFeed struct {
	mu       sync.Mutex
	sequence int64
	ring     []progressEntry
	watchers map[chan struct{}][]string // maps each watcher's wake-up channel to the IDs of the builds it watches
}

type progressEntry struct {
	sequence int64
	progress schema.Progress
}

func newProgressFeed() *progressFeed { return &progressFeed{watchers: map[chan struct{}][]string{}} }

// subscribe returns a channel that receives when one of the builds may have changed. The caller must call
// unsubscribe.
func (f *progressFeed) subscribe(ids []string) (changed <-chan struct{}, unsubscribe func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	watcher := make(chan struct{}, 1)
	f.watchers[watcher] = ids
	return watcher, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.watchers, watcher)
	}
}

// addProgress buffers a build's progress message. It wakes only the clients that watch that build, because
// each woken client queries the database.
func (f *progressFeed) addProgress(progress schema.Progress) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sequence++
	f.ring = append(f.ring, progressEntry{f.sequence, progress})
	if len(f.ring) > ringSize {
		f.ring = f.ring[1:]
	}
	for watcher, ids := range f.watchers {
		if slices.Contains(ids, progress.ID) {
			wakeWatcher(watcher)
		}
	}
}

// notifyBuildEnded wakes every watcher, not just those of the build that ended. A finished build can make
// other builds obsolete, which ends those builds too.
func (f *progressFeed) notifyBuildEnded() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for watcher := range f.watchers {
		wakeWatcher(watcher)
	}
}

func wakeWatcher(watcher chan<- struct{}) {
	select {
	case watcher <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// readProgressSince returns the progress messages of the given builds that arrived after cursor, and the
// cursor for the next call.
func (f *progressFeed) readProgressSince(cursor int64, ids []string) ([]schema.Progress, int64) {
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
	return out, f.sequence
}

// handleBuilderReply handles build progress and results from this controller's reply queue.
//
// It does not store results; it only wakes the clients that are watching the build. handleBuildResultMessage
// receives and stores its own copy of each result from the shared results queue.
func (b *Builds) handleBuilderReply(ctx context.Context, d bus.Delivery) error {
	builder, err := d.Builder()
	if err != nil {
		return b.rejectMessage(ctx, d, err.Error())
	}
	if d.Key == bus.KeyBuildResult {
		b.progress.notifyBuildEnded()
		return nil
	}
	if d.Type == inspection.AnswerType {
		b.recordInspectionAnswer(builder, d)
		return nil
	}
	var progress schema.Progress
	if err := json.Unmarshal(d.Body, &progress); err != nil || progress.ID != d.CorrelationID {
		return b.rejectMessage(ctx, d, "progress message is malformed or does not match its correlation ID")
	}
	if err := b.recordBuildStart(ctx, progress, builder); err != nil {
		b.config.Log.Warn("failed to record build start", "build", progress.ID, "error", err)
	}
	b.progress.addProgress(progress)
	return nil
}

// recordBuildStart stores a build's start time and builder in the database. It skips the write if this
// process has already recorded them.
func (b *Builds) recordBuildStart(ctx context.Context, progress schema.Progress, builder string) error {
	id := progress.ID
	b.mu.Lock()
	key := id + " " + builder                                      // a declined build starts again on another builder
	known := b.started[key] && progress.Phase != schema.PhaseClone // a repeated build may start again on the same one
	if len(b.started) > ringSize {
		clear(b.started)
	}
	b.started[key] = true
	b.mu.Unlock()
	if known {
		return nil
	}
	_, err := b.host.Store.Exec(ctx, `
UPDATE mesh.builds SET started_at = coalesce(started_at, mesh.mesh_now()), builder = $2
WHERE id = $1 AND outcome = ''`, id, builder)
	return err
}

// watchableBuilds returns those of ids that belong to a module which the caller may build or read the builds of.
func watchableBuilds(ctx context.Context, q extension.Queryer, read, request extension.Scope, ids []string) (watchable []string, err error) {
	if !read.Limited || !request.Limited {
		return ids, nil
	}
	err = q.QueryRow(ctx, `SELECT ARRAY(SELECT id FROM mesh.builds WHERE id = ANY($1) AND module = ANY($2))`,
		ids, append(read.IDs("module"), request.IDs("module")...)).Scan(&watchable)
	return watchable, err
}

// watchBuilds long-polls until one of the builds reports progress, changes state or moves in the queue.
func (b *Builds) watchBuilds(ctx context.Context, c *extension.MethodContext, in api.BuildWatchIn) (api.BuildWatchOut, error) {
	scopes, err := c.Scopes(ctx, api.BuildWatch.Action, api.BuildRequest.Action)
	if err != nil {
		return api.BuildWatchOut{}, err
	}
	read := scopes[api.BuildWatch.Action]
	if in.IDs, err = watchableBuilds(ctx, c.Store, read, scopes[api.BuildRequest.Action], in.IDs); err != nil {
		return api.BuildWatchOut{}, err
	}
	ctx, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	changed, unsubscribe := b.progress.subscribe(in.IDs)
	defer unsubscribe()
	out := api.BuildWatchOut{Progress: []schema.Progress{}}
	var before string
	for round := 0; ; round++ {
		progress, cursor := b.progress.readProgressSince(in.Cursor, in.IDs)
		builds, err := queryBuilds(context.WithoutCancel(ctx), c.Store, `WHERE id = ANY($1) ORDER BY requested_at, id`, in.IDs)
		if err == nil {
			err = LocateInQueue(context.WithoutCancel(ctx), c.Store, read, pointersTo(builds))
		}
		if err != nil {
			return out, err
		}
		states, open := "", false
		for _, build := range builds {
			states += build.DescribeState() + " "
			open = open || build.Ended.IsZero()
		}
		if round == 0 {
			before = states
		}
		if in.Cursor < 0 || len(progress) > 0 || !open || states != before || ctx.Err() != nil {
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
