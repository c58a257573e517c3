package command

import (
	"fmt"
	"time"
)

// Exec runs one command inside a container.
var Exec = Kind{Name: "resource.exec", Lane: LaneProvision, Attested: true, Timeout: 15 * time.Minute, Payload: ExecIn{}}

// MaxInput is how much standard input a command may be given, in bytes.
const MaxInput = 1 << 20

// ExecIn is what to run, and in which container.
type ExecIn struct {
	Resource string   `json:"resource"`
	Command  []string `json:"command"`
	Input    []byte   `json:"input,omitempty"`
	Seconds  int      `json:"seconds"` // it is ended after so long
}

// ExecOut is how it ended and the end of what it wrote.
type ExecOut struct {
	ExitCode int    `json:"exitCode"`
	Stdout   []byte `json:"stdout"`
	Stderr   []byte `json:"stderr"`
	Cut      bool   `json:"cut,omitempty"` // it wrote more before that than an answer carries
}

// Truncation describes the lost output, or returns "" if the output is complete.
func (o ExecOut) Truncation() string {
	if !o.Cut {
		return ""
	}
	return fmt.Sprintf("output truncated: only the last %d KiB of each stream were kept; write large output to a file in a volume", MaxOutput/2>>10)
}
