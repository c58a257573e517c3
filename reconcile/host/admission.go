package host

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
)

const (
	admissionPoll    = time.Second
	admissionRetry   = 5 * time.Second
	admissionTimeout = 20 * time.Second
	// The controller audits each request, so the delay grows further if it responds.
	maxDelayUnanswered = 30 * time.Second
	maxDelayAnswered   = 5 * time.Minute
)

// admissionPath has what changes when the node may connect from another address.
type admissionPath struct {
	session     string
	addresses   []netip.Addr
	controllers []string
}

func (p admissionPath) equal(other admissionPath) bool {
	return p.session == other.session && slices.Equal(p.addresses, other.addresses) && slices.Equal(p.controllers, other.controllers)
}

// stayAdmitted authenticates to a controller whenever the address from which the node connects may have changed, until ctx is done.
func (pg *portGuard) stayAdmitted(ctx context.Context, conn *bus.Conn) {
	var lastPath admissionPath
	var due time.Time
	var delay time.Duration
	var admitted bool
	for pg.cfg.Succession && backoff.Sleep(ctx, admissionPoll) {
		policy, status, session := pg.policy.Load(), pg.status.Load(), conn.State().Session
		if policy == nil || status == nil || len(policy.Controllers) == 0 {
			continue
		}
		if path := (admissionPath{session, status.Addresses, policy.Controllers}); !path.equal(lastPath) {
			lastPath = path
			due = time.Time{}
			delay = admissionRetry
			admitted = false
		}
		if (admitted && session != "") || time.Now().Before(due) {
			continue
		}
		err := pg.requestAdmission(ctx, *policy)
		rejected := api.HasCode(err, api.CodeForbidden)
		pg.rejected.Store(rejected)
		if admitted = err == nil; !admitted && delay == admissionRetry && ctx.Err() == nil {
			pg.log.Warn("failed to confirm this node's address to the controller", "error", err)
		}
		if !admitted && !rejected {
			delay = min(delay, maxDelayUnanswered)
		}
		due, delay = time.Now().Add(delay), min(2*delay, maxDelayAnswered)
	}
}

// requestAdmission learns the node's address from the controller, and signs it if it is new.
func (pg *portGuard) requestAdmission(ctx context.Context, policy admission.Policy) error {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	client := apiclient.New(apiclient.ContextFile{
		URL: "https://" + policy.Controllers[0], Addresses: strings.Join(policy.Controllers, " "), Fingerprint: policy.Fingerprint,
	})
	defer client.Close()
	in := api.NodeAdmitIn{Node: pg.cfg.Node}
	for range 2 {
		in.Proof = ed25519.Sign(pg.identity.Signing, admission.Claim(pg.cfg.Mesh, in.Node, in.Source))
		out, err := api.NodeAdmit.Do(ctx, client, in)
		if err != nil {
			return err
		}
		if out.Admitted {
			return nil
		}
		in.Source = out.Source
	}
	return fmt.Errorf("its requests come from changing addresses, such as %s: list their network with mesh network allow", in.Source)
}
