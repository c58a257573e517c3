package host

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// startupGrace returns the grace period for a newly started container or service. During that period, a crash
// does not fail the update: many applications exit when their database is not ready, and rely on being
// restarted.
func (u *moduleUpdate) startupGrace(w DesiredResource) time.Duration {
	var declared time.Duration
	if w.Health != nil {
		declared = seconds(w.Health.Window)
	}
	switch {
	case u.hasOutcome(): // the host has already tried this part; only the first attempt gets a grace period
	case !u.restoring && u.usesNewCredential(w):
		return cmp.Or(declared, u.waits.LoginWindow)
	case !w.RunOnce && slices.ContainsFunc(u.resources, func(peer DesiredResource) bool { return u.mayStartBeforePeer(w, peer) }):
		return cmp.Or(declared, u.waits.PeerGrace)
	}
	return 0
}

// usesNewCredential reports whether resource w uses a credential that the module's last working version did
// not have. Only credentials from providers count, such as a database password.
func (p *modulePlan) usesNewCredential(w DesiredResource) bool {
	released := func(sealed schema.Sealed, key string) bool {
		return p.release != nil && slices.ContainsFunc(p.release.Resources, func(entry lastGoodResource) bool {
			return bytes.Equal(entry.Resource.Secrets[key].Data, sealed.Data)
		})
	}
	for key, sealed := range w.Secrets {
		if strings.HasPrefix(key, string(schema.RefProvision)+".") && !released(sealed, key) {
			return true
		}
	}
	return slices.ContainsFunc(p.resources, func(file DesiredResource) bool {
		return strings.Contains(file.ID, credentialInfix) && !p.release.hasIdenticalResource(file)
	})
}

// mayStartBeforePeer reports whether container w might start before container peer is ready.
//
// This can happen if w depends on peer but peer has no health check to wait for. It can also happen on the
// module's first deployment to this node, if the containers share a network but declare no start order.
func (u *moduleUpdate) mayStartBeforePeer(w, peer DesiredResource) bool {
	if peer.ID == w.ID || peer.Type != schema.TypeContainer || peer.RunOnce || u.ready[peer.ID] == nil {
		return false
	}
	if slices.Contains(dependencyIDs(w), peer.ID) {
		return peer.Health == nil || peer.Health.Disable
	}
	return u.release == nil && !slices.Contains(dependencyIDs(peer), w.ID) && slices.ContainsFunc(w.Networks, func(name string) bool {
		return !engine.BuiltIn(name) && slices.Contains(peer.Networks, name)
	})
}
