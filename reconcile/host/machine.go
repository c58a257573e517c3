package host

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

// setInventory sets one section of a report's inventory.
func setInventory(r *schema.Report, section string, v any) {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // inventory types always marshal
	}
	if r.Inventory == nil {
		r.Inventory = map[string]json.RawMessage{}
	}
	r.Inventory[section] = text
}

// inventoryReader reads the sections of a report that describe the machine and its servers.
type inventoryReader struct {
	*environment
	node *nodeState

	sampler *usage.Sampler
}

// previousControllerCapabilities are read only by the controller of release 0.6, which runs beside this host during an upgrade and
// after a rollback. Without them it would refuse the upgrade's backup, and compose the node without its applications. Add nothing
// to the list. It can go in the release after this one, whose previous controller reads [schema.Protocol].
var previousControllerCapabilities = []string{
	"applications", "background-backups", "backup-retention", "backup-trials", "backup-versions", "backups", "backups-keep-new",
	"command-secrets", "container-copies", "copy", "database-imports", "database-tools", "extra-databases", "failover", "guest-agent",
	"internal-networks", "log-archive", "mount-data", "new-keys", "node-scans", "partial-restores", "releases", "restore-points",
	"route-conditions", "route-passwords", "shared-paths", "signed-answers", "streams", "vm-routes", "written-files",
}

// detectCapabilities returns the node's capabilities. It pings the engine, which can be slow, so the caller
// must not hold nodeState.mu.
func (ir *inventoryReader) detectCapabilities(ctx context.Context) []string {
	found := slices.Clone(previousControllerCapabilities)
	if ir.engine != nil {
		ctx, cancel := context.WithTimeout(ctx, ir.waits.ProbeTimeout)
		defer cancel()
		if ir.engine.Ping(ctx) == nil {
			found = append(found, schema.CapabilityContainers)
			found = append(found, vmCapabilities()...)
		}
	}
	if restic.IsInstalled() {
		found = append(found, command.CapabilityFileLimit)
	}
	if canCreateWireGuardTunnel() {
		found = append(found, schema.CapabilityTunnel)
	}
	return found
}

// canCreateWireGuardTunnel reports whether this process has CAP_NET_ADMIN and the kernel supports WireGuard
// or TUN devices. The check creates no network interface.
func canCreateWireGuardTunnel() bool {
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

// hardwareIDFile identifies the machine regardless of the disk it booted from.
const hardwareIDFile = "/sys/class/dmi/id/product_uuid"

// addMachineDetailsToReport adds the hardware ID, hostname and broker session to a report. They let the controller
// tell apart machines that were cloned from one disk, which share keys, credentials and node name.
func (ir *inventoryReader) addMachineDetailsToReport(r *schema.Report, broker bus.State) {
	machine := schema.Machine{Session: broker.Session, Address: broker.Address}
	machine.Hostname, _ = os.Hostname()
	for _, name := range []string{hardwareIDFile, "/etc/machine-id"} {
		if id, err := os.ReadFile(name); err == nil && machine.ID == "" {
			machine.ID = strings.TrimSpace(string(id))
		}
	}
	setInventory(r, schema.InventoryMachine, machine)
	addNetworksToReport(r)
	ir.addSandboxesToReport(r)
}
