package schema

import "slices"

// TypeVM is the resource type of a virtual machine. It exists only in module.json: the builder turns a VM into a container,
// and a sandbox's template into a job.
const TypeVM = "vm"

// Capabilities of nodes that can run virtual machines.
const (
	CapabilityVMs = "virtual-machines" // the node has a container engine, and is amd64
	CapabilityKVM = "kvm"              // the node has hardware virtualisation
)

// EnvVMConfigPrefix is a variable that the builder sets in a VM's container. Its value is added to the start of each name in
// the module's config, to mark the variables that are meant for the guest.
const EnvVMConfigPrefix = "MESH_VM_CONFIG_PREFIX"

// Sandbox makes a VM the template of disposable copies.
type Sandbox struct {
	Warm int `json:"warm,omitempty"` // number of booted copies to keep ready
}

var (
	moduleResourceTypes = append(slices.Clip(resourceTypes), TypeVM)
	// replicaOnlyFields are the fields of a VM that a sandbox's template cannot have.
	replicaOnlyFields = []string{"after", "root", "ports", "routes", "health", "stop-timeout"}
)

func (c *checker) checkVMs(m *Module) {
	for i, r := range m.Resources {
		at := jsonPath{"resources", i}
		if r.Type != TypeVM {
			continue
		}
		if r.Health != nil && len(r.Health.Exec) > 0 {
			c.addError(at.child("health", "exec"), `cannot run a command in a VM; use "path", or omit the check to wait for SSH`)
		}
		if r.Health != nil && r.Health.TCP != "" {
			c.addError(at.child("health", "tcp"), `would always pass, because QEMU accepts the connection; use "path", or omit the check to wait for SSH`)
		}
		if r.Sandbox == nil {
			if r.Network != "" {
				c.addError(at.child("network"), `applies only to a VM with "sandbox"; other VMs always have outbound access`)
			}
			continue
		}
		for _, field := range replicaOnlyFields {
			if _, set := c.root.lookupPath(at.child(field)...); set {
				c.addKeyError(at.child(field), `does not apply to a sandbox's template; remove it, or "sandbox"`)
			}
		}
		for j, other := range m.Resources {
			if n := slices.Index(other.After, r.ID); n >= 0 {
				c.addError(jsonPath{"resources", j, "after", n}, "cannot wait for %s: a sandbox's template does not run during a deploy", quote(r.ID))
			}
		}
	}
}
