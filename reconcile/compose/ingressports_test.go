package compose

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestPortOfIngressHoldsNewModuleBack(t *testing.T) {
	t.Parallel()
	in := routedInput("a.test")
	proxy := newManifest("proxy", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{newContainer("web", nil)}
		m.Resources[0].Ports = []schema.Port{{Container: 8080, Host: 80}}
	})
	in.Mesh.Manifests["proxy"] = proxy
	alone := newInput(in.Mesh.Nodes, []Assignment{{Module: "proxy", Node: "n1"}}, proxy)
	in.Mesh.Assignments = append(in.Mesh.Assignments, alone.Mesh.Assignments...)
	blocked := mustCompose(t, in).Blocked
	if blockedReasons(blocked) != "proxy:ClaimHeld" || !strings.Contains(blocked[0].Message, "ingress") ||
		!strings.Contains(blocked[0].Remedy, `[{"port": 8080}]`) {
		t.Errorf("blocked = %+v, want proxy held back by the ingress, with a route as the remedy", blocked)
	}
	in.Previous = new(mustCompose(t, alone).Declaration)
	if blocked := mustCompose(t, in).Blocked; len(blocked) > 0 {
		t.Errorf("blocked = %+v, want a module to keep the port that it has", blocked)
	}
}
