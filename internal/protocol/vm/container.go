package vm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/schema"
)

// KVMDevice is passed to a VM that does not use emulation.
const KVMDevice = "/dev/kvm"

const (
	mib           = 1 << 20
	defaultMemory = 1 << 30
	// qemuMemory is what QEMU and mesh-vm need beside the guest's memory and its page tables.
	qemuMemory = 384 * mib
)

// Defaults, in seconds.
const (
	defaultStopTimeout   = 60
	defaultHealthWindow  = 300
	defaultCheckTimeout  = 15
	defaultCheckInterval = 30
)

// Container returns the container that runs a "vm" resource, or the job if the VM is a sandbox's template. It has no image yet.
// The user data must already be in machine.Files.
func Container(module string, machine schema.Resource, disk schema.DiskImage) schema.Resource {
	config := Config{
		Hostname: module, Image: disk.Path, Format: disk.Format, Digest: disk.Digest, Agent: true,
		CPUs: cmp.Or(machine.CPUs, 1), Memory: cmp.Or(machine.Memory, defaultMemory) / mib * mib, Disk: (machine.Disk + mib - 1) / mib * mib,
		UEFI: machine.Firmware == "uefi", Emulate: machine.Emulate, TCP: GuestPorts(machine, "tcp"), UDP: GuestPorts(machine, "udp"),
	}
	r := schema.Resource{
		ID: machine.ID, Type: schema.TypeContainer, After: machine.After, Files: machine.Files, Ports: machine.Ports, Routes: machine.Routes,
		Entrypoint: []string{Program, CommandRun}, User: fmt.Sprintf("%d:%[1]d", UID), Tmpfs: []string{RunDir + ":mode=1777"},
		DropCapabilities: []string{"ALL"}, SecurityOptions: []string{"no-new-privileges"},
		Limits: &schema.Limits{CPUs: float64(config.CPUs), Memory: config.Memory + config.Memory/256 + qemuMemory},
	}
	if !machine.Emulate {
		r.Devices = []string{KVMDevice}
	}
	if machine.Sandbox != nil {
		r.Type, config.Sandbox, config.Warm = schema.TypeJob, true, machine.Sandbox.Warm
		if config.Isolated = machine.Network == ""; config.Isolated {
			r.Networks = []string{"none"}
		}
	} else {
		r.StopTimeout, r.Health = cmp.Or(machine.StopTimeout, defaultStopTimeout), healthCheck(machine)
		if config.Persistent = machine.Root != "reset"; config.Persistent {
			r.ReadOnly, r.Mounts = true, []schema.Mount{{Volume: Volume(machine.ID), Target: DataDir}}
		}
	}
	encoded, _ := json.Marshal(config) // it has only strings, numbers and booleans
	r.Command = []string{schema.Escape(string(encoded))}
	return r
}

// ConfigOf returns the configuration of a container or job that [Container] created.
func ConfigOf(r schema.Resource) (config Config, isVM bool) {
	if len(r.Command) != 1 || !slices.Equal(r.Entrypoint, []string{Program, CommandRun}) {
		return config, false
	}
	isVM = json.Unmarshal([]byte(r.Command[0]), &config) == nil
	return config, isVM
}

// GuestPorts returns the sorted ports of a "vm" resource that must be forwarded to the guest.
func GuestPorts(machine schema.Resource, protocol string) (ports []int) {
	for _, port := range machine.Ports {
		if port.Published().Protocol == protocol {
			ports = append(ports, port.Container)
		}
	}
	if protocol == "tcp" {
		for _, route := range machine.Routes {
			ports = append(ports, route.Port)
		}
		if machine.Health != nil {
			ports = append(ports, machine.Health.Port)
		}
	}
	slices.Sort(ports)
	return slices.DeleteFunc(slices.Compact(ports), func(port int) bool { return port == 0 })
}

// healthCheck fills in the defaults. The host's own check of a route's port always passes, because QEMU accepts the connection.
func healthCheck(machine schema.Resource) *schema.Health {
	health := *cmp.Or(machine.Health, &schema.Health{})
	if health.Disable {
		return &health
	}
	health.Window, health.Timeout = cmp.Or(health.Window, defaultHealthWindow), cmp.Or(health.Timeout, defaultCheckTimeout)
	if health.HTTP+health.Path == "" {
		health.Exec, health.Interval = []string{Program, CommandCheck}, cmp.Or(health.Interval, defaultCheckInterval)
		for _, port := range GuestPorts(schema.Resource{Routes: machine.Routes}, "tcp") {
			health.Exec = append(health.Exec, strconv.Itoa(port))
		}
	}
	return &health
}
