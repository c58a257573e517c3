package capacity

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/placement"
)

const nvidiaVendorID = "0x10de"

// shareCardBookings makes a booking of either device file of an NVIDIA card hold the other one too. The database
// constraint covers single files, so only the node lock keeps two holders off one card.
func shareCardBookings(devices []placement.Atom, bookings map[int64][]placement.Held) {
	for i, a := range devices {
		if len(bookings[a.ID]) == 0 {
			continue
		}
		for j := range devices {
			if other := &devices[j]; mayBeSameCard(&devices[i], other) || mayBeSameCard(other, &devices[i]) {
				other.Held = slices.Concat(bookings[a.ID], other.Held)
			}
		}
	}
}

// mayBeSameCard reports whether a render node and a /dev/nvidiaN file may belong to one card. Older hosts report no PCI
// addresses, so any such pair may.
func mayBeSameCard(render, nvidia *placement.Atom) bool {
	number, ok := strings.CutPrefix(nvidia.Name, "/dev/nvidia")
	if !ok || strings.Trim(number, "0123456789") != "" || !strings.HasPrefix(render.Name, "/dev/dri/renderD") {
		return false
	}
	if a, b := render.Attributes["pci"], nvidia.Attributes["pci"]; a != "" && b != "" {
		return strings.EqualFold(a, b)
	}
	return render.Attributes["vendor"] == nvidiaVendorID
}
