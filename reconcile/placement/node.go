package placement

import (
	"maps"
	"slices"
	"time"
)

// Node is a snapshot of a machine's resources and bookings.
type Node struct {
	ID           string            `json:"id"`
	Labels       map[string]string `json:"labels,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"`
	Platform     string            `json:"platform,omitempty"` // os/arch
	Closed       string            `json:"closed,omitempty"`   // why the node refuses new reservations, such as "cordoned"; empty if it accepts them

	Total Amounts `json:"total,omitzero"`  // capacity; zero means that the node did not report the amount, so no limit applies
	Used  Amounts `json:"used,omitzero"`   // sum of the bookings that have started and have no end time
	Holds []Hold  `json:"holds,omitempty"` // time-limited, future and whole-node bookings, sorted by start time
	// Assumed lists the parts of Used that are estimates; see [Request.Assumed].
	Assumed []Assumption `json:"assumed,omitempty"`

	Atoms  []Atom  `json:"atoms,omitempty"`  // devices, each booked exclusively
	Claims []Claim `json:"claims,omitempty"` // claims of assigned modules and of reservations
}

// Hold is a booking of node capacity that the scheduler tracks individually, because it has an end time,
// starts in the future or takes the whole node. Other bookings are simply added to Node.Used.
type Hold struct {
	Held
	Amounts Amounts `json:"amounts,omitzero"`
	Whole   bool    `json:"whole,omitempty"`
}

// Atom is a device that only one request can hold at a time.
type Atom struct {
	ID         int64               `json:"id"`
	Class      string              `json:"class"`
	Name       string              `json:"name"` // unique per node and class, such as /dev/dri/renderD128
	Attributes map[string]string   `json:"attributes,omitempty"`
	Links      map[string][]string `json:"links,omitempty"` // names of connected devices of the same class, keyed by interconnect, such as "nvlink"
	Sharing    string              `json:"sharing,omitempty"`
	Held       []Held              `json:"held,omitempty"`
}

// Held records the holder and period of a booking.
type Held struct {
	By     string `json:"by"`
	During During `json:"during"`
}

// Claim is an exclusive resource, such as a port, that only one module per node can hold at a time.
type Claim struct {
	Name string `json:"name"`
	Held
}

func (a Atom) clone() Atom {
	a.Attributes, a.Links, a.Held = maps.Clone(a.Attributes), maps.Clone(a.Links), slices.Clone(a.Held)
	for kind, names := range a.Links {
		a.Links[kind] = slices.Clone(names)
	}
	return a
}

// holderDuring returns the name of a module or reservation that holds the device in the given period, or ""
// if the device is free throughout.
func (a Atom) holderDuring(during During) string {
	for _, h := range a.Held {
		if h.During.Overlaps(during) {
			return h.By
		}
	}
	return ""
}

// possiblyOverlappingBookings returns the entries of n.Holds that start before the period d ends.
func (n *Node) possiblyOverlappingBookings(d During) []Hold {
	for i := range n.Holds {
		if !d.To.IsZero() && !n.Holds[i].During.From.Before(d.To) {
			return n.Holds[:i]
		}
	}
	return n.Holds
}

// usageAt returns the amounts booked at the given time.
func (n *Node) usageAt(moment time.Time) Amounts {
	sum := n.Used
	for i := range n.Holds {
		h := &n.Holds[i]
		if h.During.From.After(moment) {
			break
		}
		if h.During.To.IsZero() || h.During.To.After(moment) {
			sum = sum.Plus(h.Amounts)
		}
	}
	return sum
}

// peakUsage returns the most CPU, memory and disk that is booked on the node at any time in the given period.
func (n *Node) peakUsage(during During) Amounts {
	peak := n.usageAt(during.From)
	for _, h := range n.possiblyOverlappingBookings(during) { // usage can only rise at the start of a booking
		if h.During.From.After(during.From) {
			peak = peak.elementwiseMax(n.usageAt(h.During.From))
		}
	}
	return peak
}

// usageUpperBound returns a cheap upper bound of peakUsage.
func (n *Node) usageUpperBound(during During) Amounts {
	sum, holds := n.Used, n.possiblyOverlappingBookings(during)
	for i := range holds {
		sum = sum.Plus(holds[i].Amounts)
	}
	return sum
}

// NodeView is the read-only view of a node that plugins receive.
type NodeView struct{ node *Node }

// View returns a read-only view of node.
func View(node *Node) NodeView { return NodeView{node} }

// ID returns the node's name.
func (v NodeView) ID() string { return v.node.ID }

// Label returns the value of a label, or "" if it is not set.
func (v NodeView) Label(key string) string { return v.node.Labels[key] }

// Labels returns a copy of the node's labels.
func (v NodeView) Labels() map[string]string { return maps.Clone(v.node.Labels) }

// Capabilities returns the capabilities that the node reports.
func (v NodeView) Capabilities() []string { return slices.Clone(v.node.Capabilities) }

// Platform returns the node's platform, such as linux/arm64.
func (v NodeView) Platform() string { return v.node.Platform }

// Amounts returns the node's capacity (see [Node.Total]) and its peak usage in the given period.
func (v NodeView) Amounts(during During) (total, held Amounts) {
	return v.node.Total, v.node.peakUsage(during)
}

// Atoms returns copies of the node's devices of a class, including booked ones.
func (v NodeView) Atoms(class string) []Atom {
	var atoms []Atom
	for _, a := range v.node.Atoms {
		if a.Class == class {
			atoms = append(atoms, a.clone())
		}
	}
	return atoms
}

// Take adds a booking to the node. Set hasStarted if the booking's start time has passed.
func (n *Node) Take(h Hold, hasStarted bool) {
	if hasStarted && h.During.To.IsZero() && !h.Whole {
		n.Used = n.Used.Plus(h.Amounts)
		return
	}
	at := len(n.Holds)
	for at > 0 && n.Holds[at-1].During.From.After(h.During.From) {
		at--
	}
	n.Holds = slices.Insert(n.Holds, at, h)
}

// Without returns a copy of the node with all of holder's bookings released. amounts is the capacity that
// holder booked. If holder has no entry in n.Holds, its booking is part of the total n.Used, so amounts is
// subtracted from that total.
func (n *Node) Without(holder string, amounts Amounts) *Node {
	left := *n
	isHolder := func(h Held) bool { return h.By == holder }
	left.Holds = slices.DeleteFunc(slices.Clone(n.Holds), func(h Hold) bool { return isHolder(h.Held) })
	if len(left.Holds) == len(n.Holds) {
		left.Used = left.Used.minus(amounts)
	}
	left.Assumed = slices.DeleteFunc(slices.Clone(n.Assumed), func(a Assumption) bool { return a.By == holder })
	left.Claims = slices.DeleteFunc(slices.Clone(n.Claims), func(c Claim) bool { return isHolder(c.Held) })
	left.Atoms = slices.Clone(n.Atoms)
	for i, a := range left.Atoms {
		left.Atoms[i].Held = slices.DeleteFunc(slices.Clone(a.Held), isHolder)
	}
	return &left
}
