package host

import (
	"context"
	"sync"
	"time"
)

// maxRestartBackoff is the longest pause of Docker before it restarts a container.
const maxRestartBackoff = time.Minute

// passedWaits holds the health waits that an update's processes have passed. A worker without a check passes after a second,
// and can begin to crash while the module's other processes are still starting.
type passedWaits struct {
	mu    sync.Mutex
	waits map[string]healthWait // by resource
}

func (p *passedWaits) add(id string, wait healthWait) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waits == nil {
		p.waits = map[string]healthWait{}
	}
	p.waits[id] = wait
}

// findCrashed returns a resource's wait if the process has since failed and been restarted.
func (p *passedWaits) findCrashed(ctx context.Context, id string) (healthWait, bool) {
	p.mu.Lock()
	wait, passed := p.waits[id]
	isAlone := len(p.waits) == 1 // so its wait has only just ended
	p.mu.Unlock()
	if !passed || isAlone {
		return wait, false
	}
	now, err := wait.inspect(ctx)
	if err != nil {
		return wait, false // the monitor reports a process that is gone
	}
	hasFinishedItsWork := now.exitCode != nil && *now.exitCode == 0
	return wait, now.restarts > wait.progress.restarts && !hasFinishedItsWork
}

// awaitCrashedProcesses requires a longer uptime of each changed process that has crashed since its health wait. It may have needed
// the others, so it gets time to recover.
func (u *moduleUpdate) awaitCrashedProcesses(ctx context.Context) {
	if u.restoring || u.anyStepFailed() {
		return
	}
	for _, w := range u.resources {
		if u.release.hasIdenticalResource(w) {
			continue
		}
		first, crashed := u.passed.findCrashed(u.active, w.ID)
		if !crashed {
			continue
		}
		second := healthWait{
			check: first.check, container: first.container, inspect: first.inspect, mustServe: first.mustServe,
			since: time.Now(), uptime: u.waits.StableAfter, grace: u.waits.PeerGrace + min(time.Since(first.since), maxRestartBackoff),
		}
		logTail := func() string {
			if second.container == "" {
				return ""
			}
			return u.engine.Tail(ctx, second.container, tailLines)
		}
		u.startHealthCheck(u.active, w, func() error { return u.prober.waitHealthy(u.active, second) }, logTail)
	}
	u.healthChecks.Wait()
}
