package monitoring_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestUsageListsNodesAndWorkloads(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 4, 2)
	m.exec(`UPDATE mesh.reports SET body = body #- '{inventory,usage}' WHERE node = 'node-0001'`) // an older host
	m.exec(`UPDATE mesh.reports SET body = jsonb_set(body, '{inventory,usage}', '"malformed"') WHERE node = 'node-0002'`)
	m.exec(`DELETE FROM mesh.reports WHERE node = 'node-0003'`)

	const used, total = `{"cpu":1000,"memory":2147483648,"disk":64424509440}`, `{"cpu":4000,"memory":8589934592,"disk":107374182400}`
	var uses []api.Use
	for _, n := range reconciletest.Do(m.Mesh, api.UsageNodes, api.NodeUsageIn{}).Nodes {
		uses = append(uses, n.Used, n.Total)
	}
	wantJSON(t, uses, "["+used+","+total+",{},"+total+",{},"+total+",{},{}]")

	wantJSON(t, reconciletest.Do(m.Mesh, api.UsageWorkloads, api.WorkloadUsageIn{Module: "ingress", Node: "node-0000"}).Workloads,
		`[{"module":"ingress","node":"node-0000","resource":"server","type":"service","phase":"running",`+
			`"used":{"cpu":50,"memory":67108864},"limit":{"cpu":500,"memory":268435456}}]`)
	for filter, want := range map[api.WorkloadUsageIn][]string{
		{Module: "app-0000"}: {"app-0000 node-0000 true", "app-0000 node-0001 false", "app-0000 node-0002 false"},
		{Node: "node-0001"}:  {"app-0000 node-0001 false", "app-0001 node-0001 false", "ingress node-0001 false"},
		{Module: "app"}:      nil,
		{Module: "a\"$"}:     nil,
	} {
		var got []string
		for _, w := range reconciletest.Do(m.Mesh, api.UsageWorkloads, filter).Workloads {
			got = append(got, fmt.Sprint(w.Module, " ", w.Node, " ", w.Used.Memory != nil))
		}
		if !slices.Equal(got, want) {
			t.Errorf("workloads for %+v = %q, want %q", filter, got, want)
		}
	}
}

func TestUsageRespectsScopesAndRejectsBadInput(t *testing.T) {
	t.Parallel()
	m, ctx := newMesh(t, 2, 2), t.Context()
	m.addOperator("dev", api.Grant{Role: "viewer", Scope: "module/app-0000"})
	m.addOperator("ops", api.Grant{Role: "viewer", Scope: "node/node-0000"})
	dev, ops := m.As("dev"), m.As("ops")
	for name, c := range map[string]struct{ got, want string }{
		"own module":           {errorCode(api.UsageWorkloads.Do(ctx, dev, api.WorkloadUsageIn{Module: "app-0000", Node: "node-0001"})), ""},
		"other module":         {errorCode(api.UsageWorkloads.Do(ctx, dev, api.WorkloadUsageIn{Module: "app-0001"})), api.CodeForbidden},
		"node of own module":   {errorCode(api.UsageHistory.Do(ctx, dev, api.UsageHistoryIn{Node: "node-0000"})), api.CodeForbidden},
		"own node":             {errorCode(api.UsageNodes.Do(ctx, ops, api.NodeUsageIn{Nodes: []string{"node-0000"}})), ""},
		"own node's workloads": {errorCode(api.UsageWorkloads.Do(ctx, ops, api.WorkloadUsageIn{Node: "node-0000"})), ""},
		"own and other node":   {errorCode(api.UsageNodes.Do(ctx, ops, api.NodeUsageIn{Nodes: []string{"node-0000", "node-0001"}})), api.CodeForbidden},
		"scraper":              {errorCode(api.UsageNodes.Do(ctx, m.As("prometheus"), api.NodeUsageIn{})), api.CodeForbidden},
		"unknown node":         {errorCode(api.UsageNodes.Do(ctx, m, api.NodeUsageIn{Nodes: []string{"node-0000", "gone"}})), api.CodeNotFound},
		"history without node": {errorCode(api.UsageHistory.Do(ctx, m, api.UsageHistoryIn{})), api.CodeInvalidInput},
		"unknown range":        {errorCode(api.UsageHistory.Do(ctx, m, api.UsageHistoryIn{Node: "node-0000", Range: "week"})), api.CodeInvalidInput},
	} {
		if c.got != c.want {
			t.Errorf("%s: error code = %q, want %q", name, c.got, c.want)
		}
	}
	for name, want := range map[string][]string{
		"dev": {"app-0000 node-0000", "app-0000 node-0001"},
		"ops": {"node-0000", "app-0000 node-0000", "app-0001 node-0000", "ingress node-0000"},
	} {
		nodes, err := api.UsageNodes.Do(ctx, m.As(name), api.NodeUsageIn{})
		check(t, err)
		workloads, err := api.UsageWorkloads.Do(ctx, m.As(name), api.WorkloadUsageIn{})
		check(t, err)
		var got []string
		for _, n := range nodes.Nodes {
			got = append(got, n.Node)
		}
		for _, w := range workloads.Workloads {
			got = append(got, w.Module+" "+w.Node)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s lists %q, want %q", name, got, want)
		}
	}
}
