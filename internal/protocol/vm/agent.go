package vm

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
)

// AgentSocket is where mesh-vm accepts connections to the guest's agent. It is an abstract Unix socket, so the host reaches it
// by entering the container's network namespace, and the guest cannot.
const AgentSocket = "@mesh-agent"

// Exit codes of [CommandCloudInit], besides 0 for a success.
const (
	ExitCloudInitRunning = 10
	ExitCloudInitFailed  = 11
	ExitNoAgent          = 12
)

// CloudInitFailedHeading separates the console's output in a VM's log from cloud-init's errors and last output.
const CloudInitFailedHeading = "\ncloud-init failed:\n"

// InventoryNoAgent is the key in a report's inventory for the IDs of the VMs that have user data, and became healthy without an agent.
const InventoryNoAgent = "vms-without-agent"

// ErrNoAgent means that the guest has not booted yet, or does not run the agent.
var ErrNoAgent = errors.New("the guest's agent is not running; it starts with cloud-init, whose progress mesh logs shows")

// Request specifies what the agent serves on one connection: a command, a copy, ports, or cloud-init's result.
type Request struct {
	Command  []string `json:"command,omitempty"`
	Dir      string   `json:"dir,omitempty"`      // working directory; root's home by default
	Terminal string   `json:"terminal,omitempty"` // value of TERM; empty for no terminal
	Seconds  int      `json:"seconds,omitempty"`  // timeout of the command; 0 for none

	Copy      *Copy    `json:"copy,omitempty"`
	Ports     []uint16 `json:"ports,omitempty"`
	CloudInit bool     `json:"cloudInit,omitempty"`
}

// Copy specifies the files of a `mesh cp`.
type Copy struct {
	Path         string `json:"path"` // a trailing slash marks a directory
	Upload       bool   `json:"upload,omitempty"`
	Overwrite    bool   `json:"overwrite,omitempty"`
	RestorePoint string `json:"restorePoint,omitempty"`
}

// Send sends the request on a new connection to [AgentSocket], which then carries the protocol of package stream.
func (r Request) Send(ctx context.Context, conn net.Conn) error {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil { // mesh-vm accepts with one byte, or closes the connection
		return ErrNoAgent
	}
	return json.NewEncoder(conn).Encode(r)
}

// ExecCommand returns the command for a VM's container that runs a command in its guest. dir may be empty.
func ExecCommand(dir string, command []string) []string {
	return append([]string{Program, CommandExec, dir}, command...)
}
