package command

import (
	"encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"time"
)

// Lanes are a host's command queues. Each has its own fixed set of workers, so a busy lane does not delay the
// others.
const (
	LaneControl   = "control"   // quick changes to running resources
	LaneProvision = "provision" // operations that may take minutes
	LaneBulk      = "bulk"      // large reads, such as logs
	LaneStream    = "stream"    // opening a stream, for which an operator is waiting
	LaneBackup    = "backup"    // backups and restores, which may take hours
	LaneImage     = "image"     // conversion of disk images for bare-metal machines
	LanePower     = "power"     // calls to BMCs, which may not respond
)

// Lanes lists the names of all of a host's command queues.
var Lanes = []string{LaneControl, LaneProvision, LaneBulk, LaneStream, LaneBackup, LaneImage, LanePower}

// The kinds of agent that run commands. A host passes commands for the other two on to its module mesh-netboot.
const (
	RoleNode    = "node"    // mesh-host
	RoleSite    = "site"    // mesh-netboot on a node
	RoleRamdisk = "ramdisk" // mesh-netboot on a machine that has booted from the network
)

// Roles lists the kinds of agent that can run commands.
var Roles = []string{RoleNode, RoleSite, RoleRamdisk}

// Kind describes a type of command. Each extension registers the kinds that it sends.
type Kind struct {
	Name string
	Lane string
	// RetrySafe commands are rerun if the host stops between accepting and completing them.
	RetrySafe bool
	// SelfTerminating is set if the command makes mesh-host exit. Such a command completes once mesh-host has
	// restarted.
	SelfTerminating bool
	// Attested is set if the node must sign its responses to this kind of command.
	Attested bool
	// Destructive marks commands that delete data from the machine. Only these commands can be put in a
	// batch, which another operator must approve.
	Destructive bool
	// AnyProtocol is set if an outdated host gets the command too: it upgrades the host, only reads, or keeps the deployed
	// applications working. The previous release must be able to parse its payload.
	AnyProtocol bool
	// Roles lists the kinds of agent that may run the command. It defaults to [RoleNode].
	Roles []string
	// Timeout limits the run time, measured from when the host accepts the command.
	Timeout time.Duration
	// Payload is a zero value of the Go type that this command's JSON payload is decoded into.
	Payload any
}

// For reports whether agents with the given role may run this kind of command.
func (k Kind) For(role string) bool {
	return slices.Contains(k.Roles, role) || (len(k.Roles) == 0 && role == RoleNode)
}

// Check returns an error unless payload decodes strictly into the kind's payload type.
func (k Kind) Check(payload []byte) error {
	return Decode(payload, reflect.New(reflect.TypeOf(k.Payload)).Interface())
}

// Decode unmarshals a JSON payload, rejecting unknown fields, duplicate fields and trailing data.
func Decode(payload []byte, into any) error {
	if err := json.Unmarshal(payload, into, json.RejectUnknownMembers(true)); err != nil {
		return fmt.Errorf("decode command payload: %w", err)
	}
	return nil
}
