package effects

import (
	"fmt"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// persistentDiskWarnings warns about changes to a VM that its existing disk will not follow.
func (s moduleStorageChange) persistentDiskWarnings(container schema.Resource) (warnings []api.PlanWarning) {
	next, _ := vm.ConfigOf(container)
	if !next.Persistent || len(container.Mounts) == 0 {
		return nil
	}
	old, _ := vm.ConfigOf(resourceByID(s.before, container.ID))
	volume := container.Mounts[0].Volume
	warn := func(format string, args ...any) {
		warnings = append(warnings, api.PlanWarning{
			Module: s.module, Message: container.ID + fmt.Sprintf(format, args...),
			Remedy: "to start again from the image, give the VM another id; its present disk stays in volume " + s.module + "/" + volume,
		})
	}
	exists := func(v api.Volume) bool { return v.Node == s.after.Node && v.Module == s.module && v.Name == volume }
	switch {
	case !old.Persistent:
		if s.describeMatchingVolume(exists) != "" {
			warn(" boots from its existing disk, not from its image")
		}
		return warnings
	case old.Digest != next.Digest:
		warn(" has a new disk image, which does not replace its persistent disk")
	}
	if next.Disk < old.Disk {
		warn(" keeps its disk of %d bytes, because a disk cannot shrink", old.Disk)
	}
	return warnings
}
