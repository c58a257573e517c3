package host

import (
	"fmt"
	"os"
	"sync"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/memoryguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
)

// overlaps tracks the updates in which a new container runs beside the one that serves.
type overlaps struct {
	// measure returns the node's free memory, and the memory that a container uses.
	measure func(engine.Container) (usage.Headroom, int64)
	// candidates has the IDs of the new containers that get no request yet.
	candidates sync.Map

	mu       sync.Mutex
	reserved map[string]int64 // the expected size of each new container, by resource ID
}

func measureMemory(c engine.Container) (usage.Headroom, int64) {
	root, capacity := os.DirFS("/"), readCapacity("", "/")
	used := usage.ReadMemory(root, usage.Workload{PID: c.PID, Container: c.ID})
	return usage.ReadHeadroom(root, capacity.Memory, capacity.limitedBy.MemoryCgroup), used.Bytes
}

// reserve reports whether a second container of old's size fits in memory. If so, other updates cannot count on that memory until
// release is called.
func (o *overlaps) reserve(old engine.Container) (size int64, fits bool) {
	memory, size := o.measure(old)
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.reserved, old.Resource())
	for _, bytes := range o.reserved {
		memory.Available -= bytes
	}
	if !memoryguard.Fits(memory, size) {
		return size, false
	}
	if o.reserved == nil {
		o.reserved = map[string]int64{}
	}
	o.reserved[old.Resource()] = size
	return size, true
}

// release ends a reservation, once the new container has grown to its size or has failed.
func (o *overlaps) release(resource string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.reserved, resource)
}

// fitsTwice reports whether the node has the memory for old's successor beside old. Otherwise it leaves a warning for the outcome.
func (u *moduleUpdate) fitsTwice(old engine.Container) bool {
	size, fits := u.overlaps.reserve(old)
	if !fits {
		u.warn(fmt.Sprintf("%s was stopped before its new version started, because the node lacks another %s of memory",
			old.Resource(), units.BytesSize(float64(size))))
		u.log.Warn("stopping the old container first, because two do not fit in memory", "resource", old.Resource(), "bytes", size)
	}
	return fits
}

// endOverlap records that a resource's new container is about to serve, or never will. It returns the container on standby, if any.
func (u *moduleUpdate) endOverlap(resource string) (container string, onStandby bool) {
	u.overlaps.release(resource)
	id, onStandby := u.standby.LoadAndDelete(resource)
	if !onStandby {
		return "", false
	}
	u.overlaps.candidates.Delete(id)
	return id.(string), true
}
