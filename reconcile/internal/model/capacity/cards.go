package capacity

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

const nvidiaVendorID = "0x10de"

// markDevicesOnSameGPUAsBooked prevents an NVIDIA card from being booked twice. Each card appears as two
// devices, /dev/nvidiaN and /dev/dri/renderDN. If either device is booked, the other is marked as booked too. A card
// and its MIG slices exclude each other in the same way.
//
// The database cannot detect that two devices share a card, so callers must lock the node while booking.
func markDevicesOnSameGPUAsBooked(devices []placement.Atom, bookings map[int64][]placement.Held) {
	for i, a := range devices {
		if len(bookings[a.ID]) == 0 {
			continue
		}
		for j := range devices {
			if other := &devices[j]; mayBeSameCard(&devices[i], other) || mayBeSameCard(other, &devices[i]) || areCardAndSlice(&devices[i], other) {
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

func areCardAndSlice(a, b *placement.Atom) bool {
	return (a.Class == schema.DeviceMIG) != (b.Class == schema.DeviceMIG) && a.Attributes["pci"] != "" && a.Attributes["pci"] == b.Attributes["pci"]
}

// The holders shown for a device that MIG keeps from being booked.
const (
	heldByLayoutChange = "a change of the MIG layout"
	heldBySlices       = "its MIG slices"
)

// blockForMIG prevents new bookings of a device whose card is about to change, and of a divided card as a whole.
func blockForMIG(n *placement.Node, a *placement.Atom, changing bool) {
	if changing {
		held := placement.Held{By: heldByLayoutChange}
		a.Held = slices.Concat([]placement.Held{held}, a.Held)
		n.Claims = append(n.Claims, placement.Claim{Held: held}) // reserving the whole node would book the device too
	} else if a.Attributes[schema.AttributeMIGLayout] != "" {
		a.Held = slices.Concat([]placement.Held{{By: heldBySlices}}, a.Held)
	}
}

// unblockOwnDevices lets a reservation book the devices that it had again. Otherwise, a new setting or release would move
// a module off a card that waits for a new layout. The caller must own n's slices.
func unblockOwnDevices(n *placement.Node, previous []api.Allocation) {
	n.Claims = slices.DeleteFunc(n.Claims, func(c placement.Claim) bool { return c.By == heldByLayoutChange })
	for i, a := range n.Atoms {
		if slices.ContainsFunc(previous, func(l api.Allocation) bool {
			return l.Node == n.ID && slices.Contains(l.Devices, api.Booked{Class: a.Class, Name: a.Name})
		}) {
			n.Atoms[i].Held = slices.DeleteFunc(a.Held, func(h placement.Held) bool { return h.By == heldByLayoutChange })
		}
	}
}
