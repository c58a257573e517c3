package host_test

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestReportMeasuresContainersAndServicesOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		container := n.appContainer("m/web", "idle")
		container.Limits = &schema.Limits{Memory: 64 << 20, CPUs: 0.5}
		n.mustApply(container, schema.Resource{ID: "m/worker", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"3600"}, StopTimeout: 1})
		var used schema.Usage
		eventually(t, "CPU use is known", func() bool {
			used = reportedInventory[schema.Usage](n, schema.InventoryUsage)
			return used.CPU != nil && used.Workloads["m/web"].CPU != nil && used.Workloads["m/worker"].CPU != nil
		})
		for id, w := range used.Workloads {
			if w.Memory == nil || *w.Memory < 100<<10 || *w.Memory > 64<<20 {
				t.Errorf("%s uses %s, want between 100 KiB and 64 MiB", id, encodeJSON(t, w))
			}
		}
		assertEqual(t, "CPU limit", used.Workloads["m/web"].CPULimit, 500)
		assertEqual(t, "memory limit", used.Workloads["m/web"].MemoryLimit, 64<<20)
		if used.Memory == nil || used.Disk == nil {
			t.Errorf("usage = %s, want the machine's memory and disk", encodeJSON(t, used))
		}
	})
}
