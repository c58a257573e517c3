package api

import (
	"encoding/json"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// Wanted specifies a reservation's node requirements and time range.
type Wanted struct {
	Tenant  string            `json:"tenant,omitempty"`  // owner of the reservation, whose quota applies
	Pool    string            `json:"pool,omitempty"`    // empty means "default"
	Project string            `json:"project,omitempty"` // recorded with the reservation, for plugins
	Where   map[string]string `json:"where,omitempty"`   // labels that the node must match exactly
	Exclude []string          `json:"exclude,omitempty"` // nodes that the scheduler must not choose
	// Resources are the amounts to reserve. A zero amount defaults to the module's container limits.
	Resources    placement.Amounts         `json:"resources,omitzero"`
	Devices      []placement.DeviceRequest `json:"devices,omitempty"`      // devices to reserve on each node
	Capabilities []string                  `json:"capabilities,omitempty"` // the node must report all of these
	// Gang is the number of nodes to reserve together: either all are reserved or none.
	Gang int `json:"gang,omitempty"`
	// Topology names a node label, such as rack, that must have the same value on all nodes of a gang.
	Topology string `json:"topology,omitempty"`
	// Apart names a node label to spread replicas over. For example, with "zone", each new replica goes to a
	// node in the zone that has the fewest replicas so far.
	Apart string `json:"apart,omitempty"`
	// WholeNode reserves entire nodes for exclusive use. Only unused nodes qualify.
	WholeNode bool `json:"wholeNode,omitempty"`
	Priority  int  `json:"priority,omitempty"` // higher values are placed first, and can preempt Spot reservations
	// Spot lets the scheduler preempt this reservation to make room for a higher-priority one that fits
	// nowhere else.
	Spot bool      `json:"spot,omitempty"`
	From time.Time `json:"from,omitzero"` // zero means now
	To   time.Time `json:"to,omitzero"`   // zero means until released
}

// ReservationIn creates one reservation.
type ReservationIn struct {
	Module string `json:"module,omitempty"` // module to assign to the chosen nodes; if empty, only capacity is reserved
	Wanted Wanted `json:"wanted"`           // what to reserve, where and when
}

// PlaceIn sets the number of replicas of a module in a pool. Existing replicas stay on their nodes as long as
// those still meet the requirements.
type PlaceIn struct {
	Module   string            `json:"module"`
	Pool     string            `json:"pool,omitempty"`     // empty means "default"
	Tenant   string            `json:"tenant,omitempty"`   // owner of the replicas; cannot be changed later
	Replicas *int              `json:"replicas,omitempty"` // nil keeps the current count (1 if new); 0 removes all replicas
	Wanted   *Wanted           `json:"wanted,omitempty"`   // what each replica needs from a node, or nil for no change; its Pool and Tenant fields are ignored
	Settings map[string]string `json:"settings,omitempty"` // settings to change on every replica; see [AssignIn.Settings]
	Bindings map[string]string `json:"bindings,omitempty"` // chosen provider ("module@node"), keyed by provision name
	Unset    []string          `json:"unset,omitempty"`    // settings and bindings to reset to their defaults
	At       string            `json:"at,omitempty"`       // manifest digest, or unique prefix, to pin the module to
	Latest   bool              `json:"latest,omitempty"`   // remove the pin and follow the newest manifest
	Shares   map[string]string `json:"shares,omitempty"`   // see [AssignIn.Shares]
	// RelocateStateful lets a stateful module start on another node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
	// Heal sets whether a lost stateless replica is deployed on another node without a push. Nil keeps the policy.
	Heal *bool `json:"heal,omitempty"`
	// PerNode replaces Settings, Bindings and At for the replicas on the given nodes. It is used only inside the
	// controller; clients change one replica with [AssignmentAdd].
	PerNode map[string]Assignment `json:"-"`
}

// PlaceOut lists the module's reservations, both placed and pending.
type PlaceOut struct {
	Reservations []Reservation `json:"reservations"`
	// ByHand lists the nodes that an operator assigned the module to with `mesh assign`. The scheduler does
	// not count those assignments as replicas and never changes them.
	ByHand []string `json:"byHand,omitempty"`
}

// The states of a [Reservation].
const (
	ReservationQueued  = "queued"  // waiting for the scheduler
	ReservationPending = "pending" // no node fits; see Reason
	ReservationBooked  = "booked"  // capacity is reserved
	ReservationBound   = "bound"   // a workload is using the reserved capacity
	ReservationEnded   = "ended"
)

// Reservation reserves capacity on one or more nodes.
type Reservation struct {
	ID          string       `json:"id"`
	State       string       `json:"state"`
	Reason      string       `json:"reason,omitempty"` // why the reservation is pending or has ended
	Module      string       `json:"module,omitempty"`
	Wanted      Wanted       `json:"wanted"`
	Allocations []Allocation `json:"allocations,omitempty"` // one for each node
	By          string       `json:"by"`
	Created     time.Time    `json:"created"`
	Booked      time.Time    `json:"booked,omitzero"` // when capacity was reserved
	Ended       time.Time    `json:"ended,omitzero"`
}

// Allocation is the capacity that a reservation holds on one node.
type Allocation struct {
	ID        string            `json:"id"`
	Node      string            `json:"node"`
	Resources placement.Amounts `json:"resources,omitzero"`
	Devices   []Booked          `json:"devices,omitempty"`
}

// Booked identifies a device reserved by an allocation.
type Booked struct {
	Class string `json:"class"` // such as gpu
	Name  string `json:"name"`  // the device's name on its node
}

// ReservationRef names a reservation.
type ReservationRef struct {
	ID   string `json:"id"`             // ID of the reservation
	Pool string `json:"pool,omitempty"` // its pool; required of callers whose permissions are scoped to a pool
}

// ReservationListIn filters reservations. An empty field matches all.
type ReservationListIn struct {
	Module string `json:"module,omitempty"` // only reservations for this module
	Node   string `json:"node,omitempty"`   // only reservations with capacity on this node
	Tenant string `json:"tenant,omitempty"` // only this tenant's reservations
	Pool   string `json:"pool,omitempty"`   // only reservations in this pool
	State  string `json:"state,omitempty"`  // only reservations in this state: queued, pending, booked, bound or ended
	Ended  bool   `json:"ended,omitempty"`  // include ended reservations that are still retained
}

// ReservationListOut lists reservations, the oldest first.
type ReservationListOut struct {
	Reservations []Reservation `json:"reservations"`
}

// ExplainOut reports how well each node in the pool fits a request. No capacity is reserved.
type ExplainOut struct {
	Nodes   []NodeFit          `json:"nodes"`             // nodes that fit, in rank order, followed by rejected nodes
	Weights map[string]float64 `json:"weights"`           // weight of each scoring function, keyed by its ID
	TopN    int                `json:"topN"`              // the scheduler picks at random among this many top nodes
	Message string             `json:"message,omitempty"` // why no node fits
}

// NodeFit holds either a node's scores or the reason it was rejected.
type NodeFit struct {
	Node    string             `json:"node"`
	Total   float64            `json:"total,omitempty"`   // the weighted score by which nodes are ranked
	Scores  map[string]float64 `json:"scores,omitempty"`  // unweighted result of each scoring function, keyed by its ID
	Peers   int                `json:"peers,omitempty"`   // number of replicas already in this node's group; nodes are grouped by the [Wanted.Apart] label
	Devices []Booked           `json:"devices,omitempty"` // the devices that would be booked
	Filter  string             `json:"filter,omitempty"`  // filter that rejected the node
	Reason  string             `json:"reason,omitempty"`  // why the filter rejected the node
	Detail  string             `json:"detail,omitempty"`  // such as how much memory the node has free
}

// Pool is a set of nodes in which reservations are placed. The pool "default" contains every node unless an operator
// redefines it.
type Pool struct {
	Name    string            `json:"name"`              // name of the pool
	Tenant  string            `json:"tenant,omitempty"`  // if set, only this tenant may reserve in the pool
	Where   map[string]string `json:"where,omitempty"`   // labels that a member node must have
	Class   string            `json:"class,omitempty"`   // if set, a member node must have a device of this class
	Sharing string            `json:"sharing,omitempty"` // sharing mode for devices of Class
	// Policy holds settings for extensions. Mesh itself reads only [PolicyModules] and [PolicyPrewarmImages].
	Policy   map[string]json.RawMessage `json:"policy,omitempty"`
	Archived time.Time                  `json:"archived,omitzero"` // when the pool stopped accepting reservations
	Nodes    []string                   `json:"nodes,omitempty"`   // member nodes; set in responses, ignored in requests
}

// PolicyModules is a key in a pool's policy. Its value lists the modules that are assigned to each of the pool's nodes.
const PolicyModules = "modules"

// PolicyPrewarmImages is a key in a pool's policy. Its value lists modules and image references. The pool's
// nodes pull those images in advance.
const PolicyPrewarmImages = "prewarmImages"

// PoolRef names a pool.
type PoolRef struct {
	Name string `json:"name"` // name of the pool
}

// PoolListOut lists the node pools.
type PoolListOut struct {
	Pools []Pool `json:"pools"`
}

// CapacityIn filters by pool.
type CapacityIn struct {
	Pool string `json:"pool,omitempty"` // only the nodes of this pool; empty matches all
}

// CapacityOut reports each node's total and used capacity, and who has reserved it.
type CapacityOut struct {
	Nodes []NodeCapacity `json:"nodes"`
}

// NodeCapacity is the capacity of one node. Total omits CPU, memory or disk if the node does not report it.
type NodeCapacity struct {
	Node    string            `json:"node"`
	Closed  string            `json:"closed,omitempty"` // why the node accepts no new reservations
	By      string            `json:"by,omitempty"`     // holder of a whole-node reservation
	Total   placement.Amounts `json:"total,omitzero"`   // amounts that the node has
	Used    placement.Amounts `json:"used,omitzero"`    // amounts that are reserved now
	Devices []DeviceCapacity  `json:"devices,omitempty"`
	Claims  []ClaimHeld       `json:"claims,omitempty"`
}

// DeviceCapacity is a device and its current holder.
type DeviceCapacity struct {
	Class string    `json:"class"`          // such as gpu
	Name  string    `json:"name"`           // the device's name on its node
	By    string    `json:"by,omitempty"`   // current holder; empty if the device is free
	Until time.Time `json:"until,omitzero"` // when that booking ends; zero if it has no end
}

// ClaimHeld names a port or role that is reserved exclusively on a node, and who reserved it.
type ClaimHeld struct {
	Claim string `json:"claim"` // such as "port 5432"
	By    string `json:"by"`    // current holder
}

// Quota limits how much a tenant may reserve at once. The keys of Limits and Used are "cpu", "memory", "disk", "nodes"
// (whole nodes), "reservations", and device classes such as "gpu". See [placement.Amounts] for units.
type Quota struct {
	Tenant string           `json:"tenant"`
	Limits map[string]int64 `json:"limits"`         // a missing key is unlimited; an empty map removes the quota
	Used   map[string]int64 `json:"used,omitempty"` // amounts currently reserved; set in responses, ignored in requests
}

// QuotaListOut lists quotas by tenant.
type QuotaListOut struct {
	Quotas []Quota `json:"quotas"`
}

// UsageIn selects a tenant and a time range.
type UsageIn struct {
	Tenant string    `json:"tenant,omitempty"` // empty selects the reservations that have no tenant
	From   time.Time `json:"from,omitzero"`    // zero means 24 hours ago
	To     time.Time `json:"to,omitzero"`      // zero means now
}

// UsageOut reports a tenant's usage.
type UsageOut struct {
	Tenant string             `json:"tenant"`
	From   time.Time          `json:"from"` // start of the period
	To     time.Time          `json:"to"`   // end of the period
	Used   map[string]float64 `json:"used"` // resource-hours (amount reserved times hours), with the keys of a [Quota]
}

// RebalanceOut lists moves that would improve placement. They are suggestions and are never applied
// automatically.
type RebalanceOut struct {
	Moves []Move `json:"moves"`
}

// Move suggests a better node for a reservation.
type Move struct {
	Reservation string  `json:"reservation"` // ID of the reservation
	Module      string  `json:"module,omitempty"`
	From        string  `json:"from"` // its present node
	To          string  `json:"to"`   // the suggested node
	Gain        float64 `json:"gain"` // how much the move would raise the placement score
}
