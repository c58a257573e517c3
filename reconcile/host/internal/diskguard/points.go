package diskguard

import (
	"context"
	"sync"
	"sync/atomic"
)

// SparePoints are the restore points on a disk that may be deleted before they expire.
type SparePoints interface {
	// DeleteSparePoints deletes as many as it takes to free some bytes, and returns the bytes freed. The last copy of a file goes only
	// if the disk is full.
	DeleteSparePoints(ctx context.Context, bytes int64, isFull bool) (freed int64)
}

// pointCleaner deletes spare restore points, for both the checks and the clean-up.
type pointCleaner struct {
	dir    string
	points SparePoints // nil if the disk has none

	mu    sync.Mutex   // makes a check wait for the space that the clean-up is freeing
	freed atomic.Int64 // since the host started
}

// makeRoom deletes points until some bytes are free. It takes steps, because the kernel does not report how many of root's blocks
// are in use.
func (c *pointCleaner) makeRoom(ctx context.Context, free int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.points != nil && ctx.Err() == nil {
		space := ReadSpace(c.dir)
		if space.Free >= free {
			return
		}
		freed := c.points.DeleteSparePoints(ctx, free-space.Free, space.IsFull())
		if freed == 0 {
			return
		}
		c.freed.Add(freed)
	}
}
