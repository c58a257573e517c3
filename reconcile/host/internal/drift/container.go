package drift

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// cpuTolerance covers Podman, which stores a CPU limit as a quota of whole microseconds.
const cpuTolerance = 0.001

// OfContainer returns how the restart policy and the limits of a running container differ from r, or "". A missing limit is no
// drift: `docker update` cannot remove one, but an engine drops those that its kernel lacks.
func OfContainer(c engine.Container, r schema.Resource) string {
	var differences []string
	add := func(setting string, actual, declared any) {
		differences = append(differences, fmt.Sprintf("%s is %v, declared %v", setting, actual, declared))
	}
	if declared := string(engine.RestartPolicy(c.Labels[engine.LabelRestart])); cmp.Or(c.Policy, "no") != declared {
		add("restart", c.Policy, declared)
	}
	limits := cmp.Or(r.Limits, &schema.Limits{})
	if c.MemoryLimit > 0 && c.MemoryLimit != limits.Memory {
		add("limits.memory", units.BytesSize(float64(c.MemoryLimit)), units.BytesSize(float64(limits.Memory)))
	}
	if c.CPULimit > 0 && math.Abs(c.CPULimit-limits.CPUs) > cpuTolerance {
		add("limits.cpus", c.CPULimit, limits.CPUs)
	}
	if c.PIDLimit > 0 && limits.PIDs > 0 && c.PIDLimit != limits.PIDs { // Podman has a default
		add("limits.pids", c.PIDLimit, limits.PIDs)
	}
	return strings.Join(differences, "; ")
}
