// Package idlememory returns a server's unused heap to the system while the server has little to do. The first time, it
// also releases the program's pages that start-up has loaded.
//
// Go keeps about twice the live heap, and pooled buffers for minutes. A lower GOGC would cost a busy server CPU time.
package idlememory

import (
	"os"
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
)

// Release never returns. A program starts it once, as a goroutine.
func Release() {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var history allocations
	// Outside a container, other processes may be about to use the same executable.
	hasStartupPages := os.Getpid() == 1
	for range time.Tick(interval) {
		metrics.Read(samples)
		if history.shouldRelease(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			runtime.GC() // a sync.Pool's content survives one collection
			debug.FreeOSMemory()
			if hasStartupPages {
				hasStartupPages = false
				evictProgram()
			}
		}
	}
}

// allocations holds the bytes that the process had allocated in total at two earlier times.
type allocations struct{ atLastCheck, atLastRelease uint64 }

func (a *allocations) shouldRelease(total, live uint64) bool {
	busy := total-a.atLastCheck > busyBytes
	a.atLastCheck = total
	if busy || total-a.atLastRelease < max(minGarbage, live/4) {
		return false
	}
	a.atLastRelease = total
	return true
}
