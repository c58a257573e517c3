package command

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// TunnelExec and TunnelForward have a host connect to a controller and serve a stream. They succeed once the host has
// connected; the stream outlives the command.
var (
	TunnelExec    = Kind{Name: "tunnel.exec", Lane: LaneStream, Attested: true, Timeout: time.Minute, Payload: TunnelIn{}}
	TunnelForward = Kind{Name: "tunnel.port-forward", Lane: LaneStream, Attested: true, Timeout: time.Minute, Payload: TunnelIn{}}
)

// TunnelIn carries a [TunnelGrant] as JSON. It is sealed to the node, so that the broker cannot read the ticket.
type TunnelIn struct {
	Grant schema.Sealed `json:"grant"`
}

// TunnelGrant specifies where a host connects, and everything that the stream's client may do.
type TunnelGrant struct {
	Controller  string `json:"controller"`  // host:port of the controller that holds the client's connection
	Fingerprint string `json:"fingerprint"` // of that controller's CA
	Ticket      string `json:"ticket"`      // single-use bearer token
	Resource    string `json:"resource"`    // "<module>/<id>"

	Command  []string `json:"command,omitempty"`
	Terminal string   `json:"terminal,omitempty"` // value of TERM; empty for no terminal
	Seconds  int      `json:"seconds,omitempty"`  // timeout of the program; 0 for none

	// Guest leads the stream to the agent in Resource, which is a VM.
	Guest bool   `json:"guest,omitempty"`
	Dir   string `json:"dir,omitempty"` // working directory in the guest

	Copy *FileCopy `json:"copy,omitempty"`

	Ports   []uint16 `json:"ports,omitempty"`
	Service bool     `json:"service,omitempty"` // Resource is a service, not a container

	Database *DatabaseGrant `json:"database,omitempty"` // for [TunnelDatabase]

	Past *PastGrant `json:"past,omitempty"` // replaces Database or Copy
}
