// Package control defines the inputs of the ingress, and the client with which the host supplies them.
//
// The inputs are two files in the ingress's directory: the node's backends and the mesh's table. [Client] writes a
// file and then asks every running ingress process to reload it. There may be none, or two during an upgrade.
package control

import "github.com/mesh-control/mesh/internal/network/ingress/access"

// Dir is the ingress's directory on a node.
const Dir = "/var/lib/mesh/ingress"

// The input files, relative to the ingress's directory.
const (
	BackendsFile = "backends.json"
	TableFile    = "table.json"
)

// PeerName is the DNS name in every [Table.Identity], and the TLS server name with which ingresses call each other.
const PeerName = "ingress.mesh.invalid"

// Route has the fields of schema.Route, so one converts to the other.
type Route struct {
	Host      string `json:"host"`
	Port      int    `json:"port,omitempty"`
	Path      string `json:"path,omitempty"`
	StripPath bool   `json:"strip-path,omitempty"`
	Protocol  string `json:"protocol,omitempty"`
	Redirect  string `json:"redirect,omitempty"`
	// PasswordID refers to [Table.Passwords] and [Table.Conditions]; see [access.IDs].
	PasswordID string `json:"password-id,omitempty"`
	// ResponseTimeout is in seconds.
	ResponseTimeout int `json:"response-timeout,omitempty"`
}

// Backend is a healthy container on this node.
type Backend struct {
	// ID is the resource's ID, MODULE/NAME. It stays the same when the container is replaced.
	ID string `json:"id"`
	// CopyOf is the ID of the first copy, if this is another. The ingress balances requests between them.
	CopyOf string `json:"copy-of,omitempty"`
	// Container is the engine's ID of the container.
	Container string `json:"container,omitempty"`
	// Address is the container's IP address, without a port. If it is empty, the routes exist but have no local replica.
	Address string `json:"address,omitempty"`
	// PID is the container's main process, or 0 if unknown. The ingress stops connecting to Address once that process
	// has exited or the machine has rebooted, because the engine may have given the address to another container.
	PID    int     `json:"pid,omitempty"`
	Routes []Route `json:"routes"`

	// Held is set by [Client.Hold].
	Held bool `json:"held,omitempty"`
	// Incarnation is set by [Client.Set]; see [Backend.Running].
	Incarnation string `json:"incarnation,omitempty"`
}

// Group returns an ID that all copies of a container have in common.
func (b Backend) Group() string {
	if b.CopyOf != "" {
		return b.CopyOf
	}
	return b.ID
}

// Table is the controller's view of the whole mesh, for one node. It may be stale: local backends take precedence
// over its routes, and the ingress also tries peers that a route does not list.
type Table struct {
	// Version is about the time at which the controller made the table, in Unix milliseconds. Only hosts compare it.
	Version int64 `json:"version,omitempty"`
	// Node is the name of this node.
	Node   string      `json:"node"`
	Routes []MeshRoute `json:"routes,omitempty"`
	// Peers lists the nodes that run an ingress. It may include this node.
	Peers        []Peer        `json:"peers,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
	Passwords    []Password    `json:"passwords,omitempty"`
	// Conditions is dropped by older hosts, which closes the routes that have one.
	Conditions []access.Condition `json:"conditions,omitempty"`
	// Identity authenticates this ingress to its peers, as client and server. It must be valid for [PeerName].
	Identity Certificate `json:"identity,omitzero"`
	// PeerCA holds the PEM certificates of the CAs that issue identities.
	PeerCA string `json:"peer-ca,omitempty"`
	// Superseded lists the unreachable nodes that have not learned that data has moved off them.
	Superseded []string `json:"superseded,omitempty"`
	// ACMEThumbprint is the account key's thumbprint. If set, the ingress answers HTTP-01 challenges with it.
	ACMEThumbprint string `json:"acme-thumbprint,omitempty"`
}

// MeshRoute is a route and the nodes that should have a replica for it.
type MeshRoute struct {
	Route
	Module string   `json:"module"`
	Nodes  []string `json:"nodes,omitempty"`
	// Stopped selects the maintenance page for requests that no replica accepts.
	Stopped bool `json:"stopped,omitempty"`
}

// Peer is the ingress of a node.
type Peer struct {
	Node    string `json:"node"`
	Address string `json:"address"` // host:port of its HTTPS listener
}

// Certificate is a PEM certificate chain and its PEM private key.
type Certificate struct {
	// Hosts lists the names for which to serve it. An exact name takes precedence over a wildcard such as *.example.org.
	Hosts []string `json:"hosts,omitempty"`
	Chain string   `json:"chain"`
	Key   string   `json:"key"`
}
