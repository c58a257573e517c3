package host

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/schema"
)

// acceptor verifies and stores declarations.
type acceptor struct {
	*environment
	broker   *atomic.Pointer[bus.Conn]
	gate     *dataGate
	node     *nodeState
	resolver *resourceResolver
	store    *artifactStore
}

func (a *acceptor) accept(name string, data []byte) error {
	a.node.acceptMu.Lock()
	defer a.node.acceptMu.Unlock()
	d, err := a.node.newDeclarationVerifier().Verify(name, data)
	switch {
	case errors.Is(err, ErrOld):
		a.log.Info("ignoring outdated declaration", "generation", d.Generation, "error", err)
		return err
	case err != nil:
		a.log.Error("declaration refused", "error", err)
		a.node.updateState(func(s *state) { s.Refused, s.RefusedCause = unverifiedGeneration(data), err.Error() })
		trySignal(a.reportDue)
		return err
	}
	if err := saveDeclaration(a.layout, d); err != nil {
		return a.node.retainUnsaved(d, data, err)
	}
	a.resolver.recordReplacedSecrets(d)
	a.callFaultInjectionHook(PointAccepted)
	a.configureStore(d)
	a.node.updateState(func(s *state) {
		isNew := !s.isCurrent(d)
		a.node.switchDeclaration(d)
		if !a.node.unsaved.supersedes(d) {
			a.node.unsaved = nil
		}
		if isNew {
			a.gate.recordEndOfServing(s)
			a.gate.askAgain(a.waits.Confirmation)
		}
	})
	a.log.Info("declaration accepted", "node", d.Node, "generation", d.Generation, "epoch", d.Epoch)
	trySignal(a.reportDue)
	return nil
}

func (a *acceptor) configureStore(d schema.Declaration) {
	if err := a.store.configure(d); err != nil {
		a.log.Warn("failed to configure the registry client", "error", err)
	}
}

func (n *nodeState) newDeclarationVerifier() Verifier {
	s := n.snapshotState()
	v := Verifier{Node: n.cfg.Node, Key: ed25519.PublicKey(n.cfg.DeclarationKey), Epoch: s.Epoch, Generation: s.Seen}
	if current := n.currentDeclaration(); current != nil && current.Generation == s.Seen && current.Epoch == s.Epoch {
		v.Hash = current.Hash
	}
	return v
}

// unverifiedGeneration reads a declaration's generation number without checking its signature, and defaults
// to 1. The host uses it only to report which declaration it refused.
func unverifiedGeneration(data []byte) int64 {
	var claimed struct {
		Generation int64 `json:"generation"`
	}
	_ = json.Unmarshal(data, &claimed)
	return max(claimed.Generation, 1)
}

// acceptFromBroker processes a declaration from the broker. It returns an error only if a redelivery may help. That
// excludes a declaration that cannot be saved: the host retries it itself, so that newer ones do not queue behind it.
func (a *acceptor) acceptFromBroker(data []byte) error {
	err := a.accept("declaration", data)
	switch {
	case err == nil:
		return a.followDeclaredBroker(a.node.currentDeclaration())
	case errors.Is(err, ErrOld), errors.Is(err, ErrRefused), errors.Is(err, errUnsaved):
		return nil
	}
	return err
}
