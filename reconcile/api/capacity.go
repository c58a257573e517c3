package api

import (
	"encoding/json"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// Wanted specifies a reservation's node requirements and time range.
type Wanted struct {
	Tenant  string            `json:"tenant,omitempty"`
	Pool    string            `json:"pool,omitempty"` // empty means "default"
	Project string            `json:"project,omitempty"`
	Where   map[string]string `json:"where,omitempty"` // labels that the node must match exactly
	Exclude []string          `json:"exclude,omitempty"`
	// Resources are the amounts to reserve. A zero amount defaults to the module's container limits.
	Resources    placement.Amounts         `json:"resources,omitzero"`
	Devices      []placement.DeviceRequest `json:"devices,omitempty"`
	Capabilities []string                  `json:"capabilities,omitempty"`
	// Gang is the number of nodes to reserve together: either all are reserved or none. Topology names a node
	// label, such as rack, that must have the same value on all those nodes.
	Gang     int    `json:"gang,omitempty"`
	Topology string `json:"topology,omitempty"`
	// Apart names a node label to spread replicas over. For example, with "zone", each new replica goes to a
	// node in the zone that has the fewest replicas so far.
	Apart string `json:"apart,omitempty"`
	// WholeNode reserves entire nodes for exclusive use. Only unused nodes qualify.
	WholeNode bool `json:"wholeNode,omitempty"`
	Priority  int  `json:"priority,omitempty"`
	// Spot lets the scheduler preempt this reservation to make room for a higher-priority one that fits
	// nowhere else.
	Spot bool      `json:"spot,omitempty"`
	From time.Time `json:"from,omitzero"` // zero means now
	To   time.Time `json:"to,omitzero"`   // zero means until released
}

// ReservationIn creates one reservation. If Module is empty, capacity is reserved but nothing is deployed.
type ReservationIn struct {
	Module string `json:"module,omitempty"`
	Wanted Wanted `json:"wanted"`
}

// PlaceIn sets the number of replicas of a module in a pool. Existing replicas stay on their nodes as long as
// those still meet the requirements.
type PlaceIn struct {
	Module   string            `json:"module"`
	Pool     string            `json:"pool,omitempty"`     // empty means "default"
	Tenant   string            `json:"tenant,omitempty"`   // owner of the replicas; cannot be changed later
	Replicas *int              `json:"replicas,omitempty"` // nil keeps the current count (1 if new); 0 removes all replicas
	Wanted   *Wanted           `json:"wanted,omitempty"`   // what each replica needs from a node, or nil for no change; its Pool and Tenant fields are ignored
	Settings map[string]string `json:"settings,omitempty"`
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
	Booked      time.Time    `json:"booked,omitzero"`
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
	Class string `json:"class"`
	Name  string `json:"name"`
}

// ReservationRef names a reservation. Callers whose permissions are scoped to a pool must also set Pool.
type ReservationRef struct {
	ID   string `json:"id"`
	Pool string `json:"pool,omitempty"`
}

// ReservationListIn filters reservations. An empty field matches all.
type ReservationListIn struct {
	Module string `json:"module,omitempty"`
	Node   string `json:"node,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	Pool   string `json:"pool,omitempty"`
	State  string `json:"state,omitempty"`
	Ended  bool   `json:"ended,omitempty"` // include ended reservations that are still retained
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
	Total   float64            `json:"total,omitempty"`
	Scores  map[string]float64 `json:"scores,omitempty"` // unweighted result of each scoring function, keyed by its ID
	Peers   int                `json:"peers,omitempty"`  // number of replicas already in this node's group; nodes are grouped by the [Wanted.Apart] label
	Devices []Booked           `json:"devices,omitempty"`
	Filter  string             `json:"filter,omitempty"` // filter that rejected the node
	Reason  string             `json:"reason,omitempty"`
	Detail  string             `json:"detail,omitempty"`
}

// Pool is a set of nodes in which reservations are placed. A node is a member if it has all the labels in the
// Where field and, if Class is set, a device of that class. The pool "default" contains every node unless an
// operator redefines it.
type Pool struct {
	Name    string            `json:"name"`
	Tenant  string            `json:"tenant,omitempty"` // if set, only this tenant may reserve in the pool
	Where   map[string]string `json:"where,omitempty"`
	Class   string            `json:"class,omitempty"`
	Sharing string            `json:"sharing,omitempty"` // sharing mode for devices of Class
	// Policy holds settings for extensions. Mesh itself reads only [PolicyPrewarmImages].
	Policy   map[string]json.RawMessage `json:"policy,omitempty"`
	Archived time.Time                  `json:"archived,omitzero"` // when the pool stopped accepting reservations
	Nodes    []string                   `json:"nodes,omitempty"`   // member nodes; set in responses, ignored in requests
}

// PolicyPrewarmImages is a key in a pool's policy. Its value lists modules and image references. The pool's
// nodes pull those images in advance.
const PolicyPrewarmImages = "prewarmImages"

// PoolRef names a pool.
type PoolRef struct {
	Name string `json:"name"`
}

// PoolListOut lists the node pools.
type PoolListOut struct {
	Pools []Pool `json:"pools"`
}

// CapacityIn filters by pool. An empty Pool matches all nodes.
type CapacityIn struct {
	Pool string `json:"pool,omitempty"`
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
	Total   placement.Amounts `json:"total,omitzero"`
	Used    placement.Amounts `json:"used,omitzero"`
	Devices []DeviceCapacity  `json:"devices,omitempty"`
	Claims  []ClaimHeld       `json:"claims,omitempty"`
}

// DeviceCapacity is a device and its current holder.
type DeviceCapacity struct {
	Class string    `json:"class"`
	Name  string    `json:"name"`
	By    string    `json:"by,omitempty"`
	Until time.Time `json:"until,omitzero"`
}

// ClaimHeld names a port or role that is reserved exclusively on a node, and who reserved it.
type ClaimHeld struct {
	Claim string `json:"claim"`
	By    string `json:"by"`
}

// Quota limits how much a tenant may reserve at once. The keys of Limits and Used are "cpu", "memory",
// "disk", "nodes" (whole nodes), "reservations", and device classes such as "gpu". See [placement.Amounts]
// for units. A key that is missing from Limits is unlimited.
type Quota struct {
	Tenant string           `json:"tenant"`
	Limits map[string]int64 `json:"limits"`
	Used   map[string]int64 `json:"used,omitempty"` // amounts currently reserved; set in responses, ignored in requests
}

// QuotaListOut lists quotas by tenant.
type QuotaListOut struct {
	Quotas []Quota `json:"quotas"`
}

// UsageIn selects a tenant and a time range. An empty Tenant selects reservations that have no tenant.
type UsageIn struct {
	Tenant string    `json:"tenant,omitempty"`
	From   time.Time `json:"from,omitzero"` // zero means 24 hours ago
	To     time.Time `json:"to,omitzero"`   // zero means now
}

// UsageOut reports a tenant's usage in resource-hours (amount reserved times hours). Used has the same keys
// as a [Quota].
type UsageOut struct {
	Tenant string             `json:"tenant"`
	From   time.Time          `json:"from"`
	To     time.Time          `json:"to"`
	Used   map[string]float64 `json:"used"`
}

// RebalanceOut lists moves that would improve placement. They are suggestions and are never applied
// automatically.
type RebalanceOut struct {
	Moves []Move `json:"moves"`
}

// Move suggests a better node for a reservation. Gain is how much the move would raise the scheduler's
// placement score.
type Move struct {
	Reservation string  `json:"reservation"`
	Module      string  `json:"module,omitempty"`
	From        string  `json:"from"`
	To          string  `json:"to"`
	Gain        float64 `json:"gain"`
}
