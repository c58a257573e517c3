package engine

import (
	"cmp"
	"strconv"
	"sync"

	"github.com/moby/moby/api/types/events"
)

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

// exitLog retains each container's last exit from the engine's events, because a restart erases it from the container's
// state. The zero value is ready for use.
type exitLog struct {
	mu   sync.Mutex
	runs map[string]containerRun // by container ID
}

type containerRun struct {
	last      *Exit // replaced, never modified
	exited    bool  // last is the end of the current run
	oomKilled bool  // during the current run
}

func (l *exitLog) record(event events.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	run := l.runs[event.Actor.ID]
	switch event.Action {
	case events.ActionStart:
		run.exited, run.oomKilled = false, false
	case events.ActionOOM:
		if run.oomKilled = true; run.exited { // the two events can arrive in either order
			run.last = newExit(run.last.Code, true)
		}
	case events.ActionDie, "died":
		attributes := event.Actor.Attributes
		code, err := strconv.Atoi(cmp.Or(attributes["exitCode"], attributes["containerExitCode"])) // the second is Podman's
		if run.last, run.exited = nil, err == nil; run.exited {
			run.last = newExit(code, run.oomKilled)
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
