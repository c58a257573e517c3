package modulecheck

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

func (c *checker) checkResource(at location, r schema.Resource) {
	c.checkNames(at, r)
	c.checkCommands(at, r)
	c.checkSizes(at, r)
	c.checkMounts(at, r)
	c.checkAddresses(at, r)
	c.checkNetworks(at, r)
}

func (c *checker) checkNames(at location, r schema.Resource) {
	switch problem := describeUnknownName("signal", r.StopSignal, "SIG", signals, "SIGTERM"); {
	case r.StopSignal == "", problem == "", numberedSignal.MatchString(r.StopSignal):
	case r.RunsImage():
		c.addError(at.child("stop-signal"), "%s", problem)
	default: // a service gets SIGTERM instead
		c.addWarning(at.child("stop-signal"), "%s", problem)
	}
	checkCapabilities := func(field string, names []string) {
		for i, name := range names {
			if problem := describeUnknownName("Linux capability", name, "CAP_", capabilities, "NET_ADMIN"); problem != "" {
				c.addError(at.child(field, i), "%s", problem)
			}
		}
	}
	checkCapabilities("capabilities", r.Capabilities)
	checkCapabilities("drop-capabilities", r.DropCapabilities)
	for _, name := range slices.Sorted(maps.Keys(r.Ulimits)) {
		if problem := describeUnknownName("limit", name, "", ulimits, "nofile"); problem != "" {
			c.addError(at.child("ulimits", name), "%s", problem)
		}
	}
}

func (c *checker) checkCommands(at location, r schema.Resource) {
	// This is only a warning, because a program's path can contain a space, and an image's entrypoint may be a shell.
	checkSplit := func(at location, command []string) {
		if len(command) == 1 && len(strings.Fields(command[0])) > 1 {
			c.addWarning(at.child(0), `no shell splits %.80q into words; write one word in each string, or use ["sh", "-c", …]`, command[0])
		}
	}
	if checkSplit(at.child("entrypoint"), r.Entrypoint); len(r.Entrypoint) == 0 || r.Entrypoint[0] == "" {
		checkSplit(at.child("command"), r.Command)
	}
	if r.Health == nil || len(r.Health.Exec) == 0 {
		return
	}
	exec := at.child("health", "exec")
	remedies := map[string]string{"CMD": "remove it", "CMD-SHELL": `write ["sh", "-c", …]`, "NONE": `write "disable": true instead of "exec"`}
	if remedy, isKeyword := remedies[r.Health.Exec[0]]; isKeyword {
		c.addError(exec.child(0), "%s is a keyword of Docker's health checks, not a program; %s", r.Health.Exec[0], remedy)
	}
	checkSplit(exec, r.Health.Exec)
}

// Sizes in bytes.
const (
	minMemory       = 256 << 10 // no runtime starts a process with less
	minDockerMemory = 6 << 20
	minUsefulShm    = 64 << 10
)

func (c *checker) checkSizes(at location, r schema.Resource) {
	const inBytes = "the unit is bytes; for %[1]d MiB, write %[2]d"
	switch limits := r.Limits; {
	case limits == nil, limits.Memory == 0:
	case limits.Memory < minMemory:
		c.addError(at.child("limits", "memory"), "no container starts with %[1]d bytes: "+inBytes, limits.Memory, limits.Memory<<20)
	case limits.Memory < minDockerMemory:
		c.addWarning(at.child("limits", "memory"), "Docker refuses a limit below %d bytes (6 MiB)", minDockerMemory)
	}
	if r.ShmSize > 0 && r.ShmSize < minUsefulShm {
		c.addWarning(at.child("shm-size"), inBytes, r.ShmSize, r.ShmSize<<20)
	}
}

// tmpfsSize matches the sizes that the kernel accepts.
var tmpfsSize = regexp.MustCompile(`(?i)^(0x[0-9a-f]+|\d*)[kmgtpe]?%?$`)

func (c *checker) checkMounts(at location, r schema.Resource) {
	targets := map[string]bool{}
	for i, m := range r.Mounts {
		if targets[m.Target] {
			c.addError(at.child("mounts", i, "target"), "%.80q is already the target of another mount; remove one of them", m.Target)
		}
		targets[m.Target] = true
	}
	for i, entry := range r.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		if targets[target] {
			c.addWarning(at.child("tmpfs", i), "%.80q is already the target of another mount; remove one of them", target)
		}
		targets[target] = true
		for option := range strings.SplitSeq(options, ",") {
			if size, isSize := strings.CutPrefix(option, "size="); isSize && !hasReference(size) && !tmpfsSize.MatchString(size) {
				c.addError(at.child("tmpfs", i), "%.80q is not a size; write a whole number with k, m, g or %%, such as size=64m", size)
			}
		}
	}
}

func (c *checker) checkAddresses(at location, r schema.Resource) {
	check := func(at location, address, example string) {
		if _, err := netip.ParseAddr(address); err != nil && address != "" && !hasReference(address) {
			c.addError(at, "%.80q is not an IP address, such as %s", address, example)
		}
	}
	for i, port := range r.Ports {
		check(at.child("ports", i, "address"), port.Address, "127.0.0.1")
	}
	for i, server := range r.DNS {
		check(at.child("dns", i), server, "10.0.0.53")
	}
}

func (c *checker) checkNetworks(at location, r schema.Resource) {
	if slices.ContainsFunc(r.Networks, hasReference) {
		return
	}
	for i, name := range r.Networks {
		if (name == "host" || name == "none") && slices.ContainsFunc(r.Networks, func(other string) bool { return other != name }) {
			c.addError(at.child("networks", i), "%q cannot be combined with another network; remove one of them", name)
		}
	}
	for i, route := range r.Routes {
		if route.Port != 0 && slices.Contains(r.Networks, "none") {
			c.addError(at.child("routes", i), `the ingress cannot reach a container on the network "none"; remove "networks" or the route`)
		}
	}
	if len(r.Ports) > 0 && r.HasOnlyInternalNetworks() {
		c.addWarning(at.child("ports"), `a container with only internal networks cannot publish a port; add another to "networks", or use a route`)
	}
	isNamed := func(name string) bool { return !slices.Contains([]string{"host", "none", "bridge"}, name) }
	if len(r.Aliases) > 0 && !slices.ContainsFunc(r.Networks, isNamed) {
		c.addWarning(at.child("aliases"), `aliases work only on a named network; list one under "networks", here and in the containers that use them`)
	}
}
