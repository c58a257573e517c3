package api

import (
	"encoding/json"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// Wanted says what a reservation needs of a node, and when.
type Wanted struct {
	Tenant  string            `json:"tenant,omitempty"`
	Pool    string            `json:"pool,omitempty"` // "" is the pool "default"
	Project string            `json:"project,omitempty"`
	Where   map[string]string `json:"where,omitempty"` // labels the node has to carry, with exactly these values
	Exclude []string          `json:"exclude,omitempty"`
	// Resources are what the containers of the module are limited to, where an amount is 0.
	Resources    placement.Amounts         `json:"resources,omitzero"`
	Devices      []placement.DeviceRequest `json:"devices,omitempty"`
	Capabilities []string                  `json:"capabilities,omitempty"`
	// Gang books so many nodes or none; Topology is a label whose value all of them share.
	Gang     int    `json:"gang,omitempty"`
	Topology string `json:"topology,omitempty"`
	// Apart is a label: replicas go where fewest are that have its value in common.
	Apart string `json:"apart,omitempty"`
	// WholeNode takes nodes that nobody else has anything on, with all they have.
	WholeNode bool `json:"wholeNode,omitempty"`
	Priority  int  `json:"priority,omitempty"`
	// Spot gives way to what has a higher priority and fits nowhere else.
	Spot bool      `json:"spot,omitempty"`
	From time.Time `json:"from,omitzero"` // zero is now
	To   time.Time `json:"to,omitzero"`   // zero is until it is released
}

// ReservationIn reserves once. Without a module nothing runs there: others are only kept out.
type ReservationIn struct {
	Module string `json:"module,omitempty"`
	Wanted Wanted `json:"wanted"`
}

// PlaceIn says how many times a module is to run in a pool. What is there already stays where it is as long as
// that will do.
type PlaceIn struct {
	Module   string            `json:"module"`
	Pool     string            `json:"pool,omitempty"`     // "" is the pool "default"
	Tenant   string            `json:"tenant,omitempty"`   // whose they are, and stay
	Replicas *int              `json:"replicas,omitempty"` // none keeps as many as there are, or makes one; 0 takes all of them away
	Wanted   *Wanted           `json:"wanted,omitempty"`   // its pool and tenant are ignored; none leaves what there is as it is
	Settings map[string]string `json:"settings,omitempty"`
	Bindings map[string]string `json:"bindings,omitempty"` // provision to module@node
	Unset    []string          `json:"unset,omitempty"`    // settings and provisions that go back to their defaults
	At       string            `json:"at,omitempty"`       // pins it to a manifest, by digest or a unique prefix of one
	Latest   bool              `json:"latest,omitempty"`   // releases it: it gets the newest again
	// RelocateStateful lets a stateful module start on another node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// PlaceOut says where it runs and what waits.
type PlaceOut struct {
	Reservations []Reservation `json:"reservations"`
	// ByHand are nodes that somebody assigned the module to. They are none of its replicas, and stay.
	ByHand []string `json:"byHand,omitempty"`
}

// The states of a [Reservation].
const (
	ReservationQueued  = "queued"  // a scheduler will place it
	ReservationPending = "pending" // it fits nowhere; Reason says why
	ReservationBooked  = "booked"  // its place is kept
	ReservationBound   = "bound"   // what it was booked for is there
	ReservationEnded   = "ended"
)

// Reservation keeps a place.
type Reservation struct {
	ID          string       `json:"id"`
	State       string       `json:"state"`
	Reason      string       `json:"reason,omitempty"` // why it waits, or ended
	Module      string       `json:"module,omitempty"`
	Wanted      Wanted       `json:"wanted"`
	Allocations []Allocation `json:"allocations,omitempty"` // one for each node
	By          string       `json:"by"`
	Created     time.Time    `json:"created"`
	Booked      time.Time    `json:"booked,omitzero"`
	Ended       time.Time    `json:"ended,omitzero"`
}

// Allocation is what a reservation has on one node.
type Allocation struct {
	ID        string            `json:"id"`
	Node      string            `json:"node"`
	Resources placement.Amounts `json:"resources,omitzero"`
	Devices   []Booked          `json:"devices,omitempty"`
}

// Booked is a device of an allocation.
type Booked struct {
	Class string `json:"class"`
	Name  string `json:"name"`
}

// ReservationRef names a reservation. Who may act in one pool only has to name that as well.
type ReservationRef struct {
	ID   string `json:"id"`
	Pool string `json:"pool,omitempty"`
}

// ReservationListIn chooses reservations; what is empty chooses all.
type ReservationListIn struct {
	Module string `json:"module,omitempty"`
	Node   string `json:"node,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	Pool   string `json:"pool,omitempty"`
	State  string `json:"state,omitempty"`
	Ended  bool   `json:"ended,omitempty"` // also those that ended, for as long as they are kept
}

// ReservationListOut lists reservations, the oldest first.
type ReservationListOut struct {
	Reservations []Reservation `json:"reservations"`
}

// ExplainOut says how every node of the pool does for a request. Nothing is booked.
type ExplainOut struct {
	Nodes   []NodeFit          `json:"nodes"`             // those that fit first, the best at the top
	Weights map[string]float64 `json:"weights"`           // by scorer
	TopN    int                `json:"topN"`              // among how many of the best one is drawn
	Message string             `json:"message,omitempty"` // why it fits nowhere
}

// NodeFit is how a node does: either it has scores, or it was turned down.
type NodeFit struct {
	Node    string             `json:"node"`
	Total   float64            `json:"total,omitempty"`
	Scores  map[string]float64 `json:"scores,omitempty"` // by scorer, unweighted
	Peers   int                `json:"peers,omitempty"`  // replicas that share its value of [Wanted.Apart]: fewer stand before any score
	Devices []Booked           `json:"devices,omitempty"`
	Filter  string             `json:"filter,omitempty"` // what turned it down
	Reason  string             `json:"reason,omitempty"`
	Detail  string             `json:"detail,omitempty"`
}

// Pool is a set of nodes that reservations are placed in: those that carry its labels and have a device of its
// class, if it names any. The pool "default" has every node until somebody says otherwise.
type Pool struct {
	Name    string            `json:"name"`
	Tenant  string            `json:"tenant,omitempty"` // whose it is; only it may reserve there
	Where   map[string]string `json:"where,omitempty"`
	Class   string            `json:"class,omitempty"`
	Sharing string            `json:"sharing,omitempty"` // of the devices of Class
	// Policy is for extensions to read, but for [PolicyPrewarmImages].
	Policy   map[string]json.RawMessage `json:"policy,omitempty"`
	Archived time.Time                  `json:"archived,omitzero"` // takes no new reservation since
	Nodes    []string                   `json:"nodes,omitempty"`   // ignored when it is put
}

// PolicyPrewarmImages is where a pool's policy lists modules, and images by reference, that its nodes fetch
// before anybody needs them.
const PolicyPrewarmImages = "prewarmImages"

// PoolRef names a pool.
type PoolRef struct {
	Name string `json:"name"`
}

// PoolListOut lists pools by name.
type PoolListOut struct {
	Pools []Pool `json:"pools"`
}

// CapacityIn chooses what is shown; "" is everything.
type CapacityIn struct {
	Pool string `json:"pool,omitempty"`
}

// CapacityOut says what there is, what is free of it and who has the rest.
type CapacityOut struct {
	Nodes []NodeCapacity `json:"nodes"`
}

// NodeCapacity is a node's. A resource that its host does not report is not in Total.
type NodeCapacity struct {
	Node    string            `json:"node"`
	Closed  string            `json:"closed,omitempty"` // why it takes nothing new
	By      string            `json:"by,omitempty"`     // who has it as a whole
	Total   placement.Amounts `json:"total,omitzero"`
	Used    placement.Amounts `json:"used,omitzero"`
	Devices []DeviceCapacity  `json:"devices,omitempty"`
	Claims  []ClaimHeld       `json:"claims,omitempty"`
}

// DeviceCapacity is a device, with who has it now.
type DeviceCapacity struct {
	Class string    `json:"class"`
	Name  string    `json:"name"`
	By    string    `json:"by,omitempty"`
	Until time.Time `json:"until,omitzero"`
}

// ClaimHeld is a port or a role of a node, with who has it.
type ClaimHeld struct {
	Claim string `json:"claim"`
	By    string `json:"by"`
}

// Quota bounds what a tenant may reserve at a time: "cpu", "memory" and "disk" as in [placement.Amounts],
// devices by their class, whole "nodes", and "reservations". What is not in Limits is not bounded.
type Quota struct {
	Tenant string           `json:"tenant"`
	Limits map[string]int64 `json:"limits"`
	Used   map[string]int64 `json:"used,omitempty"` // ignored when it is set
}

// QuotaListOut lists quotas by tenant.
type QuotaListOut struct {
	Quotas []Quota `json:"quotas"`
}

// UsageIn chooses a tenant, "" being the mesh's own, and a time.
type UsageIn struct {
	Tenant string    `json:"tenant,omitempty"`
	From   time.Time `json:"from,omitzero"` // zero is a day ago
	To     time.Time `json:"to,omitzero"`   // zero is now
}

// UsageOut is what was reserved, times hours; by the same names as in a [Quota].
type UsageOut struct {
	Tenant string             `json:"tenant"`
	From   time.Time          `json:"from"`
	To     time.Time          `json:"to"`
	Used   map[string]float64 `json:"used"`
}

// RebalanceOut are moves that would place what runs better. Nobody makes them unasked.
type RebalanceOut struct {
	Moves []Move `json:"moves"`
}

// Move is a reservation that would do better elsewhere; Gain is by how much its score would grow.
type Move struct {
	Reservation string  `json:"reservation"`
	Module      string  `json:"module,omitempty"`
	From        string  `json:"from"`
	To          string  `json:"to"`
	Gain        float64 `json:"gain"`
}
