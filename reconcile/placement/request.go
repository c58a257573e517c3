package placement

import (
	"maps"
	"slices"
	"time"
)

// Request describes the resources and constraints of a placement.
type Request struct {
	Tenant      string `json:"tenant,omitempty"`
	Pool        string `json:"pool"`
	Project     string `json:"project,omitempty"`
	Reservation string `json:"reservation,omitempty"` // reservation ID
	Module      string `json:"module,omitempty"`      // empty to reserve resources without running a module
	Node        string `json:"node,omitempty"`        // target node of a manual assignment, for plugins' Admit hooks; otherwise empty

	Devices   []DeviceRequest `json:"devices,omitempty"`
	Resources Amounts         `json:"resources,omitzero"`
	// Assumed is the part of Resources that is an estimate for workloads without limits. It ranks nodes, but excludes none.
	Assumed Amounts `json:"assumed,omitzero"`
	// WholeNode reserves an unused node exclusively, with all its resources.
	WholeNode bool `json:"wholeNode,omitempty"`
	// Claims lists the exclusive resources required, such as "port 5432".
	Claims       []string `json:"claims,omitempty"`
	Capabilities []string `json:"capabilities,omitempty"` // the node must report all of these
	Platforms    []string `json:"platforms,omitempty"`    // the node must match one; empty means any
	Images       []string `json:"images,omitempty"`       // the module's image references

	// Gang requests several nodes that are booked atomically. Topology names a label, such as rack, that must
	// have the same value on all those nodes.
	Gang     *Gang  `json:"gang,omitempty"`
	Topology string `json:"topology,omitempty"`
	// Apart is a node label to spread replicas over. With "zone", for example, the zone with the fewest
	// replicas is preferred. Peers lists the nodes that already have a replica; they cannot get another.
	Apart string   `json:"apart,omitempty"`
	Peers []string `json:"peers,omitempty"`

	During       During            `json:"during"`
	Priority     int               `json:"priority,omitempty"`
	ExcludeNodes []string          `json:"excludeNodes,omitempty"`
	NodeLabels   map[string]string `json:"nodeLabels,omitempty"` // labels that the node must match exactly
}

// Gang requests a group of nodes that are booked atomically.
type Gang struct {
	Size int `json:"size"`
}

// DeviceRequest asks for devices of one class on one node.
type DeviceRequest struct {
	Class    string            `json:"class"`              // such as gpu
	Count    int               `json:"count"`              // number of devices; at least 1
	Selector map[string]string `json:"selector,omitempty"` // attributes that the devices must match exactly
	// Topology requires every pair of the chosen devices to be connected by a given type of link. Its value
	// is the link type followed by "-all", such as "nvlink-all".
	Topology string `json:"topology,omitempty"`
	Sharing  string `json:"sharing,omitempty"` // must equal the device's sharing mode; empty means not shared
}

// Amounts holds quantities of CPU, memory and disk.
type Amounts struct {
	CPU    int64 `json:"cpu,omitempty"`    // thousandths of a core
	Memory int64 `json:"memory,omitempty"` // bytes
	Disk   int64 `json:"disk,omitempty"`   // bytes
}

// Plus returns the sum of a and b.
func (a Amounts) Plus(b Amounts) Amounts {
	return Amounts{a.CPU + b.CPU, a.Memory + b.Memory, a.Disk + b.Disk}
}

// resourceNames labels the elements of the array that Amounts.toArray returns, in the same order. Unlike a
// map, an array needs no allocation for each node.
var resourceNames = [...]string{"cpu", "memory", "disk"}

func (a Amounts) toArray() [len(resourceNames)]int64 { return [...]int64{a.CPU, a.Memory, a.Disk} }

// firstInsufficientResource returns "cpu", "memory" or "disk" if adding the requested amount to the amount
// already held would exceed the total. It returns "" if everything fits.
func (a Amounts) firstInsufficientResource(held, total Amounts) string {
	wants, taken := a.toArray(), held.toArray()
	for i, all := range total.toArray() {
		if all > 0 && wants[i] > 0 && wants[i]+taken[i] > all {
			return resourceNames[i]
		}
	}
	return ""
}

func (a Amounts) elementwiseMax(b Amounts) Amounts {
	return Amounts{max(a.CPU, b.CPU), max(a.Memory, b.Memory), max(a.Disk, b.Disk)}
}

// During is the half-open period [From, To). A zero To means no end.
type During struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to,omitzero"`
}

// Overlaps reports whether the two periods intersect.
func (d During) Overlaps(other During) bool {
	return (d.To.IsZero() || other.From.Before(d.To)) && (other.To.IsZero() || d.From.Before(other.To))
}

// clone returns a deep copy that a plugin can safely modify.
func (r Request) clone() Request {
	r.Devices = slices.Clone(r.Devices)
	for i, d := range r.Devices {
		r.Devices[i] = d.clone()
	}
	r.Claims, r.Capabilities, r.Platforms = slices.Clone(r.Claims), slices.Clone(r.Capabilities), slices.Clone(r.Platforms)
	r.Images, r.Peers, r.ExcludeNodes = slices.Clone(r.Images), slices.Clone(r.Peers), slices.Clone(r.ExcludeNodes)
	r.NodeLabels = maps.Clone(r.NodeLabels)
	if r.Gang != nil {
		gang := *r.Gang
		r.Gang = &gang
	}
	return r
}

func (d DeviceRequest) clone() DeviceRequest {
	d.Selector = maps.Clone(d.Selector)
	return d
}
