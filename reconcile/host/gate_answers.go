package host

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
)

// peersPerRound limits how many other nodes are asked at once.
const peersPerRound = 8

// handleConfirmation passes the controller's answer to the gate.
func (dg *dataGate) handleConfirmation(_ context.Context, order command.Order) (any, error) {
	var answer datagate.Answer
	if err := command.Decode(order.Payload, &answer); err != nil {
		return nil, err
	}
	if answer.Question == dg.currentQuestion() {
		v := verdict{superseded: answer.Superseded, from: fromController, version: math.MaxInt64}
		if v.superseded {
			v.version-- // commands can overtake each other, and the later answer is the confirmation
		}
		dg.record(v)
	}
	return nil, nil
}

// askPeers passes the answers of other nodes to the gate, until ctx is done. A node without an ingress knows no peers.
func (dg *dataGate) askPeers(ctx context.Context) {
	table, err := dg.ingressClient().Table()
	if err != nil {
		dg.log.Warn("cannot ask other nodes whether this node's data is current", "error", err)
		return
	}
	peers := slices.DeleteFunc(table.Peers, func(p control.Peer) bool { return p.Node == dg.cfg.Node || control.IsController(p.Node) })
	for len(peers) > 0 {
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		// A peer counts only if it has heard from the controller since this node did.
		if best := dg.askForNewestTable(ctx, table, peers[:min(len(peers), peersPerRound)]); best.version > table.Version {
			dg.record(best)
		}
		if !backoff.Sleep(ctx, dg.waits.FirstRetry) {
			return
		}
	}
}

// askForNewestTable returns the verdict of the peer that has heard from the controller last.
func (dg *dataGate) askForNewestTable(ctx context.Context, table control.Table, peers []control.Peer) (best verdict) {
	ctx, cancel := context.WithTimeout(ctx, dg.waits.ProbeTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, peer := range peers {
		asking.Go(func() {
			summary, err := table.FetchSummary(ctx, peer)
			if err != nil {
				dg.log.Debug("a peer has not answered", "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if summary.Version > best.version {
				best = verdict{superseded: slices.Contains(summary.Superseded, dg.cfg.Node), from: peer.Node, version: summary.Version}
			}
		})
	}
	asking.Wait()
	return best
}
