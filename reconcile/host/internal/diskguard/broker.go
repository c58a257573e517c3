package diskguard

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// brokerRetryInterval is the pause after a failed restart of the broker.
const brokerRetryInterval = time.Minute

// recordExhaustion notes that the servers' disk has no space at all, or only what [MakeRoom] has released.
func (g *Guard) recordExhaustion(space Space) {
	if g.ReserveFile != "" && !g.state.Exhausted && space.Free < space.floor()/8 {
		g.state.Exhausted, g.unsaved = true, true
	}
}

// recoverBroker restarts the broker once an exhausted disk has room again. After a failed write to its log, RabbitMQ keeps running
// and accepts connections, but its quorum queues stay down. mesh restart cannot help, because commands use those queues.
func (g *Guard) recoverBroker(ctx context.Context) error {
	if ReadSpace(g.Dir).IsFull() || !g.swapExhausted(false) {
		return nil
	}
	if err := g.Machine.RestartBroker(ctx); err != nil {
		g.swapExhausted(true) // for the next attempt, or the next host
		return err
	}
	return nil
}

func (g *Guard) recoverBrokerWhenNeeded(ctx context.Context) {
	for backoff.Sleep(ctx, 2*pollInterval) {
		if err := g.recoverBroker(ctx); err != nil {
			g.Log.Error("failed to restart the broker after the disk was full", "error", err)
			backoff.Sleep(ctx, brokerRetryInterval)
		}
	}
}

func (g *Guard) swapExhausted(exhausted bool) (was bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if was = g.state.Exhausted; was != exhausted {
		g.state.Exhausted, g.unsaved = exhausted, true
		g.publish()
	}
	return was
}
