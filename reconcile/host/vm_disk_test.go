package host

import (
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

func TestOnlyAResetDiskIsDisposable(t *testing.T) {
	d := &schema.Declaration{Resources: []schema.Resource{
		vm.Container("m", schema.Resource{ID: "m/reset", Root: "reset"}, schema.DiskImage{}),
		vm.Container("m", schema.Resource{ID: "m/persistent"}, schema.DiskImage{}),
		{ID: "m/web", Type: schema.TypeContainer},
	}}
	for resource, want := range map[string]int{"m/reset": 1, "m/persistent": 0, "m/web": 0} {
		if got := disposableVMPaths(d, resource); len(got) != want {
			t.Errorf("disposable paths of %s = %q, want %d", resource, got, want)
		}
	}
}
