package api

import (
	"encoding/json"
	"time"
)

// Target selects a module's containers and services.
type Target struct {
	Module   string `json:"module"`
	Resource string `json:"resource,omitempty"` // ID of one container or service within the module; empty selects all
	Node     string `json:"node,omitempty"`     // empty selects every node that the module was pushed to
	// Within is the number of seconds after which the command expires if the host has not started it. Set it
	// to the caller's own timeout, so that the command does not start after the caller has given up. The
	// default is 15 minutes.
	Within int `json:"within,omitempty"`
}

// ResourceRunningOut lists the resources that match a [Target], grouped by node.
type ResourceRunningOut struct {
	Nodes []NodeResources `json:"nodes"`
}

// NodeResources lists containers and services from a node's last pushed declaration, in declaration order.
type NodeResources struct {
	Node      string            `json:"node"`
	Resources []RunningResource `json:"resources"`
}

// RunningResource is a container or a service.
type RunningResource struct {
	ID   string `json:"id"`           // resource ID in the form "<module>/<id>"
	Type string `json:"type"`         // container or service
	VM   bool   `json:"vm,omitempty"` // the container runs a virtual machine
}

// ResourceLogsIn requests container and service logs.
type ResourceLogsIn struct {
	Target
	Tail  int       `json:"tail"`           // maximum log lines per container or service; 0 means as many as fit in a response
	Since time.Time `json:"since,omitzero"` // omit older lines
	Wait  int       `json:"wait,omitempty"` // seconds to wait for new lines
	// Cursors holds the read positions from the previous response, keyed by node and then resource.
	Cursors map[string]map[string]string `json:"cursors,omitempty"`
	// Previous selects the output of the run before the current one: a container or service that crashed, was
	// replaced or was rolled back. It cannot be combined with Wait or Cursors.
	Previous bool `json:"previous,omitempty"`
	// Grep is a regular expression in Go's syntax. It selects lines after their secrets have been redacted.
	Grep  string    `json:"grep,omitempty"`
	Until time.Time `json:"until,omitzero"` // omit newer lines
	// Sandbox is the ID of one of the module's sandboxes, and selects its console.
	Sandbox string `json:"sandbox,omitempty"`
}

// IsSearch reports whether the request also covers the containers of earlier releases.
func (in ResourceLogsIn) IsSearch() bool {
	return !in.Previous && (in.Grep != "" || !in.Since.IsZero() || !in.Until.IsZero())
}

// ResourceExecIn runs a command in one container. The target must match exactly one.
type ResourceExecIn struct {
	Target
	Command []string `json:"command"`           // the program and its arguments
	Input   []byte   `json:"input,omitempty"`   // standard input; `mesh exec` sends at most 1 MiB
	Seconds int      `json:"seconds,omitempty"` // timeout; the default and maximum is 600
}

// NodeCommandIn requests a command that applies to a whole node.
type NodeCommandIn struct {
	Node   string `json:"node"`
	Within int    `json:"within,omitempty"` // seconds within which the host must start the command; see [Target.Within]
}

// Command is a one-off operation sent to a node's host, with its state and result.
type Command struct {
	ID      string          `json:"id"`
	Node    string          `json:"node"`
	Kind    string          `json:"kind"`              // such as resource.exec
	State   string          `json:"state"`             // pending, sent, accepted; succeeded, failed, expired, timed-out, cancelled
	Ended   bool            `json:"ended"`             // the state is final
	Note    string          `json:"note,omitempty"`    // why the command is still waiting
	Reason  string          `json:"reason,omitempty"`  // failure code from docs/reference/reasons.md
	Message string          `json:"message,omitempty"` // human-readable form of Reason
	Result  json.RawMessage `json:"result,omitempty"`  // format depends on Kind; retained for ten minutes
}

// CommandsOut lists host commands by node.
type CommandsOut struct {
	Commands []Command `json:"commands"`
	Known    string    `json:"known,omitempty"` // opaque token for the commands' states; pass it to [CommandWatch] to wait for a change
	// Unsearched names the nodes that ran the module during the period of a log search, but whose logs the search lacks.
	Unsearched []string `json:"unsearched,omitempty"`
}

// CommandWatchIn is a long-poll request that waits up to 10 s for one of the listed commands to change state.
type CommandWatchIn struct {
	// IDs of commands that the caller sent
	IDs   []string `json:"ids"`
	Known string   `json:"known,omitempty"` // from the previous [CommandsOut], to wait for changes since that response
}

// CommandRef names one-off node commands, such as a restart.
type CommandRef struct {
	// IDs of commands that the caller sent
	IDs []string `json:"ids"`
}

// NodePruneManyIn requests the removal of unused images and archives from several nodes.
type NodePruneManyIn struct {
	Nodes  []string `json:"nodes"`
	Reason string   `json:"reason"` // recorded with the batch, for its approvers
}
