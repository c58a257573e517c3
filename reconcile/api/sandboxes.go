package api

import "time"

// The methods behind `mesh sandbox`. A sandbox is a disposable copy of a VM.
var (
	// SandboxCreate claims a warm sandbox, or starts one. Poll [SandboxList] until it is ready.
	SandboxCreate = Call[SandboxCreateIn, Sandbox]{"sandboxes", "create", "mesh:sandboxes:write", Mutation}
	// SandboxList lists sandboxes, oldest first.
	SandboxList = Call[SandboxListIn, SandboxListOut]{"sandboxes", "list", "mesh:sandboxes:read", Query}
	// SandboxExtend sets the time that a sandbox has left.
	SandboxExtend = Call[SandboxExtendIn, Sandbox]{"sandboxes", "extend", "mesh:sandboxes:write", Mutation}
	// SandboxRemove deletes a sandbox with its data.
	SandboxRemove = Call[SandboxRef, Sandbox]{"sandboxes", "remove", "mesh:sandboxes:write", Mutation}
	// SandboxExec runs a command in a sandbox, with the limits of [ResourceExec]. [CommandWatch] returns the result.
	SandboxExec = Call[SandboxExecIn, CommandsOut]{"sandboxes", "exec", "mesh:resources:ssh", Mutation}
	// TunnelSandbox opens a stream to a command, files or ports of a sandbox, for `mesh exec`, `cp` and `port-forward`.
	TunnelSandbox = Call[TunnelSandboxIn, None]{"tunnels", "sandbox", "mesh:resources:ssh", Mutation}
)

// The states of a [Sandbox].
const (
	SandboxStarting = "starting"
	SandboxWarm     = "warm" // booted, and not claimed yet
	SandboxReady    = "ready"
	SandboxDeleted  = "deleted"
)

// Sandbox is a disposable copy of a VM.
type Sandbox struct {
	ID       string    `json:"id"`
	Module   string    `json:"module"`
	Template string    `json:"template"` // ID of the VM within its module
	Node     string    `json:"node,omitempty"`
	State    string    `json:"state"`             // starting, warm, ready or deleted
	By       string    `json:"by,omitempty"`      // the operator who requested it; empty until one has
	Message  string    `json:"message,omitempty"` // why it was deleted
	Created  time.Time `json:"created"`
	Expires  time.Time `json:"expires,omitzero"` // set once it is ready
	// Command is the ID of the command that sends Expires to the node. Until it has succeeded, the node applies the earlier limit.
	Command string `json:"command,omitempty"`
}

// SandboxCreateIn requests a sandbox.
type SandboxCreateIn struct {
	Module   string `json:"module"`             // the module that defines the template
	Template string `json:"template,omitempty"` // may be omitted if the module has only one
	Seconds  int    `json:"seconds,omitempty"`  // lifetime once it is ready; 15 minutes by default, at most 24 hours
}

// SandboxListIn selects sandboxes.
type SandboxListIn struct {
	Module string `json:"module,omitempty"` // empty selects all modules
	ID     string `json:"id,omitempty"`     // selects one sandbox, even if it was deleted in the last day
}

// SandboxListOut lists sandboxes.
type SandboxListOut struct {
	Sandboxes []Sandbox `json:"sandboxes"` // oldest first
}

// SandboxRef names a sandbox.
type SandboxRef struct {
	ID string `json:"id"` // as returned by [SandboxCreate]
}

// SandboxExtendIn sets the time that a sandbox has left.
type SandboxExtendIn struct {
	ID      string `json:"id"`                // as returned by [SandboxCreate]
	Seconds int    `json:"seconds,omitempty"` // counted from now; 15 minutes by default, at most 24 hours
}

// SandboxExecIn runs a command in a sandbox, as root.
type SandboxExecIn struct {
	ID      string   `json:"id"`                // as returned by [SandboxCreate]
	Command []string `json:"command"`           // the program and its arguments
	Dir     string   `json:"dir,omitempty"`     // the working directory; /root by default
	Input   []byte   `json:"input,omitempty"`   // standard input; at most 1 MiB
	Seconds int      `json:"seconds,omitempty"` // timeout; the default and maximum is 600
}

// TunnelSandboxIn has either a command, a path or ports. The request must upgrade its connection to mesh-tunnel/1.
type TunnelSandboxIn struct {
	ID     string `json:"id"`               // as returned by [SandboxCreate]
	Within int    `json:"within,omitempty"` // seconds to wait for the node; at most 15 minutes, which is the default

	Command  []string `json:"command,omitempty"`  // the program and its arguments
	Dir      string   `json:"dir,omitempty"`      // the working directory; /root by default
	Terminal string   `json:"terminal,omitempty"` // allocates a terminal, with this value of TERM
	Seconds  int      `json:"seconds,omitempty"`  // timeout of the program; the default is none

	Path      string `json:"path,omitempty"`     // absolute path to copy; a trailing slash marks a directory
	Upload    bool   `json:"upload,omitzero"`    // the client sends the files
	Overwrite bool   `json:"overwrite,omitzero"` // an upload may replace files

	Ports []int `json:"ports,omitempty"` // TCP ports to forward; at most 64
}

// SandboxPool counts the sandboxes of one template.
type SandboxPool struct {
	Template string `json:"template"`          // ID of the VM within its module
	Warm     int    `json:"warm"`              // booted, and not claimed yet
	Wanted   int    `json:"wanted"`            // the number that should be warm
	Starting int    `json:"starting"`          // still booting
	InUse    int    `json:"inUse"`             // handed out
	Failed   string `json:"failed,omitempty"`  // ID of the last sandbox, if it did not boot
	Failure  string `json:"failure,omitempty"` // why it did not
}
