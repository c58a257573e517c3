package effects

import (
	"testing"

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
		value   string
		reboots bool
	}{{"a", false}, {"b", true}} {
		changes, warnings := diffDeclarations(declare("a", "a"), declare("b", c.value))
		if len(changes) != 1 || changes[0].Interrupts != c.reboots || (len(warnings) > 0) != c.reboots {
			t.Errorf("%+v: changes = %+v, warnings = %+v", c, changes, warnings)
		}
	}
}
