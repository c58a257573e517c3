package delivery

import (
	"testing"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanRebootsVMOnlyIfItUsesTheNewDomain(t *testing.T) {
	declare := func(host, value string) *schema.Declaration {
		return &schema.Declaration{Resources: []schema.Resource{vm.Container("m", schema.Resource{
			ID: "m/vm", Routes: []schema.Route{{Host: host, Port: 80}}, Files: []schema.ContainerFile{{Target: "/value", Content: &value}},
		}, schema.DiskImage{})}}
	}
	for _, c := range []struct {
		capability, value string
		reboots           bool
	}{{vm.CapabilityRoutes, "a", false}, {vm.CapabilityRoutes, "b", true}, {schema.CapabilityVMs, "a", true}} {
		changes, warnings := diffForHost([]string{c.capability}, declare("a", "a"), declare("b", c.value))
		if len(changes) != 1 || changes[0].Interrupts != c.reboots || (len(warnings) > 0) != c.reboots {
			t.Errorf("%+v: changes = %+v, warnings = %+v", c, changes, warnings)
		}
	}
}

func TestSyncOnAnOlderHostWarnsOfItsData(t *testing.T) {
	t.Parallel()
	declare := func(digest string) *schema.Declaration {
		return &schema.Declaration{Resources: []schema.Resource{{ID: "shop/files", SyncTo: "/data", Digest: digest}}}
	}
	for name, c := range map[string]struct {
		capability, digest string
		want               int
	}{
		"older host":      {schema.CapabilityReleases, "new", 1},
		"unchanged files": {schema.CapabilityReleases, "old", 0},
		"current host":    {mountdata.Capability, "new", 0},
	} {
		if got := syncedDataWarnings(schema.Report{Capabilities: []string{c.capability}}, declare("old"), declare(c.digest)); len(got) != c.want {
			t.Errorf("%s: warnings = %v, want %d", name, got, c.want)
		}
	}
}
