package delivery_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func TestSectionsThatNoHostReadsProduceWarnings(t *testing.T) {
	t.Parallel()
	value := json.RawMessage(`{"id":"a"}`)
	entries := map[string]json.RawMessage{"key": value}
	sections := map[string]extension.Section{
		"unread": {Instances: []json.RawMessage{value}, Daemon: value, Host: schema.HostSection{Telemetry: entries, Access: entries}},
		"read":   {Host: schema.HostSection{Config: map[string]json.RawMessage{"repair": json.RawMessage("true")}}},
	}
	plugin := extension.Extension{
		Section: func(_ context.Context, _ *extension.Context, node extension.Node) (extension.Section, error) {
			return sections[node.Name], nil
		},
	}
	plugin = extension.Plugin("acme", plugin)
	m := newMesh(t, func(c *reconcile.Config) { c.Plugins = []extension.Extension{plugin} })
	for _, name := range []string{"read", "unread"} {
		node := m.AddNode(name, schema.CapabilityContainers)
		node.ConsumeDeclarations()
		plan := m.PlanNode(name)
		watch := api.DeliveryWatchIn{Generations: map[string]int64{name: m.PlanAndPush(name).Generation}}
		node.ReportApplied(node.NextDeclaration())
		if state := m.Node(name).State; state != api.NodeApplied {
			t.Errorf("state of %s = %s, want applied", name, state)
		}
		for command, output := range map[string]any{
			"plan":      plan.Warnings,
			"push":      mustCall(m, api.DeliveryWatch, watch).Nodes[0].Message,
			"status":    mustCall(m, api.SystemStatus, api.None{}).Nodes,
			"node show": m.Node(name).Reasons,
			"doctor":    mustCall(m, api.SystemSelfCheck, api.None{}),
		} {
			_, warning, warned := strings.Cut(fmt.Sprint(output), "mesh-host ignores: ")
			if warned != (name == "unread") || (warned && !strings.HasPrefix(warning, "instances, daemon, host.telemetry, host.access")) {
				t.Errorf("%s for node %s = %v, want a warning for exactly the unread sections", command, name, output)
			}
		}
	}
}
