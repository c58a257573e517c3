package host

import (
	"context"
	"runtime"
	"sync"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
)

// nodeLocks guards what the modules of a node share. Each lock is short, and no update waits for another while it holds one.
type nodeLocks struct {
	downloads *runner.Slots
	starts    *runner.Slots // for creating and starting a container

	directories sync.Mutex // held to create a directory, and to swap one's data
	volumes     sync.Mutex // held to delete a volume, and to create its holder
	// Pruning and partitioning decide from the declaration. An update for a later one waits until they have ended.
	pruning      nodeOperation
	partitioning nodeOperation
}

func newNodeLocks() *nodeLocks {
	return &nodeLocks{
		downloads: runner.NewSlots(3), starts: runner.NewSlots(max(4, runtime.NumCPU())),
		pruning: make(nodeOperation, 1), partitioning: make(nodeOperation, 1),
	}
}

// nodeOperation is a lock for which a caller can stop waiting.
type nodeOperation chan struct{}

func (o nodeOperation) begin(ctx context.Context) (end func(), err error) {
	select {
	case o <- struct{}{}:
		return func() { <-o }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// await returns when the operation in progress, if any, has ended, or ctx is done.
func (o nodeOperation) await(ctx context.Context) {
	if end, err := o.begin(ctx); err == nil {
		end()
	}
}
