// Package idlememory returns a server's unused heap to the system while the server has little to do. Once in each
// longer pause, it also releases the program's pages that start-up or the last work has loaded.
//
// Go keeps about twice the live heap, and pooled buffers for minutes. A lower GOGC would cost a busy server CPU time.
package idlememory

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	interval = 10 * time.Second
	// A process is busy if it allocates more than this in one interval.
	busyBytes = 16 << 20
	// Less garbage than this, or than a quarter of the live heap, is not worth a collection.
	minGarbage = 2 << 20
	// pauseIntervals is long enough that a series of deploys does not read the program from disk each time.
	pauseIntervals = int(3 * time.Minute / interval)
)

// Release never returns. A program starts it once, as a goroutine.
func Release() {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var history allocations
	for range time.Tick(interval) {
		metrics.Read(samples)
		if history.shouldRelease(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			runtime.GC() // a sync.Pool's content survives one collection
			debug.FreeOSMemory()
		}
		if history.hasJustPaused() {
			evictProgram()
		}
	}
}

// allocations holds the bytes that the process had allocated in total at two earlier times.
type allocations struct {
	atLastCheck, atLastRelease uint64
	idleChecks                 int // since the process was last busy
}

func (a *allocations) hasJustPaused() bool { return a.idleChecks == pauseIntervals }

func (a *allocations) shouldRelease(total, live uint64) bool {
	busy := total-a.atLastCheck > busyBytes
	a.atLastCheck = total
	a.idleChecks++
	if busy {
		a.idleChecks = 0
	}
	if busy || total-a.atLastRelease < max(minGarbage, live/4) {
		return false
	}
	a.atLastRelease = total
	return true
}
