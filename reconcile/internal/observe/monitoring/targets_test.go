package monitoring_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestTargetsListOnlyAddressesReachableOnNode(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 1, 1)
	ingress := func(address string) schema.Resource {
		return schema.Resource{ID: "ingress/server", Type: schema.TypeService, Args: []string{"--http=:80", "--metrics=" + address}}
	}
	container := func(label string, port schema.Port, networks ...string) schema.Resource {
		return schema.Resource{
			ID: "shop/web", Type: schema.TypeContainer, Ports: []schema.Port{port}, Networks: networks,
			Labels: map[string]string{"prometheus.io/port": label, "prometheus.io/path": "/stats"},
		}
	}
	const (
		ingressLabels = `{"instance":"node-0000","job":"mesh-ingress"}`
		appLabels     = `{"__metrics_path__":"/stats","job":"mesh-application","module":"shop","node":"node-0000","resource":"web"}`
	)
	for name, c := range map[string]struct {
		resource        schema.Resource
		address, labels string
	}{
		"ingress on all addresses":  {ingress(":9100"), "10.1.0.1:9100", ingressLabels},
		"ingress on one address":    {ingress("[fd00::1]:9100"), "[fd00::1]:9100", ingressLabels},
		"ingress on loopback":       {resource: ingress("127.0.0.1:9100")},
		"ingress without metrics":   {resource: ingress("")},
		"published port":            {container("9100", schema.Port{Container: 9100, Host: 19100}), "10.1.0.1:19100", appLabels},
		"host network":              {container("9100", schema.Port{}, "host"), "10.1.0.1:9100", appLabels},
		"port on loopback":          {resource: container("9100", schema.Port{Container: 9100, Address: "127.0.0.1"})},
		"port on another address":   {resource: container("9100", schema.Port{Container: 9100, Address: "192.0.2.1"})},
		"port that isn't published": {resource: container("9100", schema.Port{Container: 80})},
		"UDP port":                  {resource: container("9100", schema.Port{Container: 9100, Protocol: "udp"})},
		"label that isn't a port":   {resource: container("70000", schema.Port{}, "host")},
	} {
		t.Run(name, func(t *testing.T) {
			m.exec(`UPDATE mesh.declarations SET body = $1 WHERE generation = (SELECT max(generation) FROM mesh.declarations)`,
				schema.Declaration{Resources: []schema.Resource{c.resource}})
			var groups []json.RawMessage
			check(t, json.Unmarshal([]byte(m.mustGet(t.Context(), api.MetricsTargetsPath)), &groups))
			want := []string{`{"targets":["controller.test:7408"],"labels":{"__scheme__":"https","job":"mesh-controller"}}`}
			if c.address != "" {
				want = append(want, `{"targets":["`+c.address+`"],"labels":`+c.labels+`}`)
			}
			if !slices.EqualFunc(groups, want, func(got json.RawMessage, want string) bool { return string(got) == want }) {
				t.Errorf("targets = %s, want %s", groups, want)
			}
		})
	}
}
