package routing

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestOrderWaitsUntilAnIngressKnowsTheAccount(t *testing.T) {
	now := time.Now()
	current := ingress{reachable: true, sentDigest: "new", confirmedAt: now}
	awaited := ingress{reachable: true, sentDigest: "old", confirmedAt: now}
	unreachable := ingress{sentDigest: "old", confirmedAt: now}
	for name, c := range map[string]struct {
		ingresses []ingress
		orders    int
	}{
		"none":                         {nil, 0},
		"all unreachable":              {[]ingress{unreachable}, 0},
		"one current, one awaited":     {[]ingress{current, awaited}, 0},
		"one current, one unreachable": {[]ingress{current, unreachable}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := meshState{
				now: now, digest: "new", ingresses: c.ingresses, account: account{settings: &api.ACME{}, thumbprint: "new"},
				routes: []control.MeshRoute{{Host: "shop.example.org"}},
			}
			if got := s.namesToOrder(); len(got) != c.orders {
				t.Errorf("names to order = %q, want %d", got, c.orders)
			}
		})
	}
}
