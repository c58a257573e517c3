package host

import (
	"context"
	"encoding/json"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/schema"
)

// inventory puts a part into a report's inventory, beside those that are there.
func inventory(r *schema.Report, part string, v any) {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // of texts
	}
	if r.Inventory == nil {
		r.Inventory = map[string]json.RawMessage{}
	}
	r.Inventory[part] = text
}

// capabilities asks the engine, which may take its time, so nothing is locked meanwhile.
func (h *Host) capabilities(ctx context.Context) []string {
	found := []string{schema.CapabilitySignedAnswers, schema.CapabilityApplications}
	if h.engine != nil {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		if h.engine.Ping(ctx) == nil {
			found = append(found, schema.CapabilityContainers)
		}
	}
	if canTunnel() {
		found = append(found, schema.CapabilityTunnel)
	}
	return found
}

// canTunnel says whether this process may change the machine's network, and the kernel has
// WireGuard or gives out tunnels to programs. Opening the device makes none.
func canTunnel() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if unix.Capget(&header, &data[0]) != nil || data[0].Effective&(1<<unix.CAP_NET_ADMIN) == 0 {
		return false
	}
	if _, err := os.Stat("/sys/module/wireguard"); err == nil {
		return true
	}
	device, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return false
	}
	return device.Close() == nil
}

// hardwareID names the machine whatever disk it was started from.
const hardwareID = "/sys/class/dmi/id/product_uuid"

// introduce says in a report which machine it comes from: two that were made from one disk have
// the same keys, account and name.
func (h *Host) introduce(r *schema.Report, broker bus.State) {
	machine := schema.Machine{Session: broker.Session, Address: broker.Address}
	machine.Hostname, _ = os.Hostname()
	for _, name := range []string{hardwareID, "/etc/machine-id"} {
		if id, err := os.ReadFile(name); err == nil && machine.ID == "" {
			machine.ID = strings.TrimSpace(string(id))
		}
	}
	inventory(r, schema.InventoryMachine, machine)
}
