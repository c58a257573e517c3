package engine

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

// exitKilled is the exit code of a process that SIGKILL has ended.
const exitKilled = 137

// Exit describes how a container's process ended.
type Exit struct {
	Code int
	// OutOfMemory is set if the engine reports that the kernel killed the process for lack of memory. The code does not
	// show that: every SIGKILL gives 137.
	OutOfMemory bool
}

// newExit ignores a kill for memory if the process succeeded nevertheless; the victim was then a child.
func newExit(code int, oomKilled bool) *Exit {
	return &Exit{Code: code, OutOfMemory: oomKilled && code != 0}
}

// WithExitCause returns c with the final cause of its exit. A busy Docker can miss a kill for memory, because it starts to watch
// a container only after the process runs, so the kernel's log is read first. That log omits kills beyond ten in five seconds.
// Docker can also report a kill late, and only as an event. After any other SIGKILL, the wait for that event takes two seconds.
func (e *Engine) WithExitCause(ctx context.Context, c Container) Container {
	unexplained := c.LastExit != nil && c.LastExit.Code == exitKilled && !c.LastExit.OutOfMemory
	if !unexplained || !c.hasExited() {
		return c
	}
	if kernelKilledForMemory(c) {
		c.LastExit = newExit(exitKilled, true)
		return c
	}
	if e.IsPodman(ctx) { // Podman has no such event
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, timing.Default.EventHistory)
	defer cancel()
	stream := e.cli.Events(ctx, client.EventsListOptions{
		Filters: make(client.Filters).Add("type", "container").Add("container", c.ID).Add("event", "oom"),
		Since:   c.Started.UTC().Format(time.RFC3339Nano),
		Until:   time.Now().Add(lateEventTimeout).UTC().Format(time.RFC3339Nano),
	})
	select {
	case <-stream.Messages:
		c.LastExit = newExit(exitKilled, true)
	case <-stream.Err: //nolint:errcheck // the end of the events or a failure; either way, only the code is known
	}
	return c
}

// hasExited reports whether the container's last run has ended, and no other has started.
func (c Container) hasExited() bool {
	return c.Status == "exited" || c.Status == "restarting" || c.Status == "dead"
}

// exitLog retains each container's last exit from the engine's events, because a restart erases it from the container's
// state, and that state omits a kill for memory whose event was late. The zero value is ready for use.
type exitLog struct {
	mu   sync.Mutex
	runs map[string]containerRun // by container ID
}

type containerRun struct {
	last    *Exit     // replaced, never modified
	exited  bool      // last is the end of the current run
	oomKill time.Time // zero if there was none during the current run
}

func (l *exitLog) record(event events.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	run := l.runs[event.Actor.ID]
	switch event.Action {
	case events.ActionStart:
		run.exited = false
		run.oomKill = time.Time{}
	case events.ActionOOM:
		run.oomKill = time.Unix(0, event.TimeNano)
		if run.exited { // the two events can arrive in either order
			run.last = newExit(run.last.Code, true)
		}
	case events.ActionDie, "died":
		attributes := event.Actor.Attributes
		code, err := strconv.Atoi(cmp.Or(attributes["exitCode"], attributes["containerExitCode"])) // the second is Podman's
		if run.last, run.exited = nil, err == nil; run.exited {
			run.last = newExit(code, !run.oomKill.IsZero())
		}
	default:
		delete(l.runs, event.Actor.ID)
		return
	}
	if l.runs == nil {
		l.runs = map[string]containerRun{}
	}
	l.runs[event.Actor.ID] = run
}

func (l *exitLog) last(container string) *Exit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.runs[container].last
}

// oomKilledAfter takes the start of a run, because the log may lack the events of the newest one.
func (l *exitLog) oomKilledAfter(container string, started time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.runs[container].oomKill.After(started)
}
