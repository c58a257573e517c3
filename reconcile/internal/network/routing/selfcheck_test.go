package routing

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestDoctorReportsIngressesWithoutTheBalancersSetting(t *testing.T) {
	trusting := map[string]string{"trusted-proxies": "10.0.0.0/24"}
	ingresses := []api.Assignment{{Node: "n1"}, {Node: "n2", Settings: trusting}, {Node: "n3"}}
	want := `mesh assign ingress --node n1 --node n3 --set "trusted-proxies=10.0.0.0/24" && mesh deploy ingress --keep-build`
	if got := unconfiguredForBalancer(ingresses); len(got) != 1 || got[0].Fix != want {
		t.Errorf("findings = %+v, want one with the fix %s", got, want)
	}
	for _, alike := range [][]api.Assignment{ingresses[:1], ingresses[1:2]} {
		if got := unconfiguredForBalancer(alike); len(got) != 0 {
			t.Errorf("findings for %+v = %+v, want none", alike, got)
		}
	}
}
