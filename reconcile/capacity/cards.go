package capacity

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/placement"
)

const nvidiaVendorID = "0x10de"

// markDevicesOnSameGPUAsBooked prevents an NVIDIA card from being booked twice. Each card appears as two
// devices, /dev/nvidiaN and /dev/dri/renderDN. If either device is booked, the other is marked as booked too.
//
// The database cannot detect that two devices share a card, so callers must lock the node while booking.
func markDevicesOnSameGPUAsBooked(devices []placement.Atom, bookings map[int64][]placement.Held) {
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

// mayBeSameCard reports whether a /dev/dri/renderDN file and a /dev/nvidiaN file may belong to the same GPU
// card. Older hosts report no PCI addresses to compare; in that case any NVIDIA render device is assumed to
// match.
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
