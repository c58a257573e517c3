package desired

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// removeAssignedDevices must undo addAssignedDevices exactly. Otherwise a container definition reused from
// the previous declaration could keep a device that now belongs to another module.
func TestAddAndRemoveAssignedDevices(t *testing.T) {
	t.Parallel()
	declaration := schema.Declaration{
		Resources: []schema.Resource{
			{ID: "web/server", Type: schema.TypeContainer, Devices: []string{"/dev/fuse"}},
			{ID: "web/files", Type: schema.TypeArchive}, {ID: "shop/server", Type: schema.TypeContainer},
		},
		Devices: schema.DeviceSection{Assignments: []json.RawMessage{json.RawMessage(
			`{"allocationId": "a", "module": "web", "devices": [{"class": "gpu", "path": "/dev/gpu0"}, {"class": "fuse", "path": "/dev/fuse"}]}`)}},
	}
	for _, step := range []struct {
		do   func(schema.Declaration) error
		want []string
	}{
		{addAssignedDevices, []string{"/dev/fuse", "/dev/gpu0", "/dev/fuse"}},
		{removeAssignedDevices, []string{"/dev/fuse"}},
		{addAssignedDevices, []string{"/dev/fuse", "/dev/gpu0", "/dev/fuse"}},
	} {
		if err := step.do(declaration); err != nil || !slices.Equal(declaration.Resources[0].Devices, step.want) {
			t.Errorf("devices = %v, want %v (err = %v)", declaration.Resources[0].Devices, step.want, err)
		}
	}
	if len(declaration.Resources[1].Devices)+len(declaration.Resources[2].Devices) > 0 {
		t.Errorf("resources = %+v, want devices only on web/server", declaration.Resources)
	}
}
