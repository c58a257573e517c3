package command

import (
	"fmt"
	"time"
)

// Exec is the kind of command that runs a program inside a container.
var Exec = Kind{Name: "resource.exec", Lane: LaneProvision, Attested: true, Timeout: 15 * time.Minute, Payload: ExecIn{}}

// MaxInput is the maximum size of a command's standard input, in bytes.
const MaxInput = 1 << 20

// ExecIn specifies a command and the container to run it in.
type ExecIn struct {
	Resource string   `json:"resource"`
	Command  []string `json:"command"`
	Input    []byte   `json:"input,omitempty"`
	Seconds  int      `json:"seconds"` // timeout of the command, in seconds
}

// ExecOut holds a command's exit code and the tail of its output.
type ExecOut struct {
	ExitCode int    `json:"exitCode"`
	Stdout   []byte `json:"stdout"`
	Stderr   []byte `json:"stderr"`
	Cut      bool   `json:"cut,omitempty"` // earlier output was dropped to fit [MaxOutput]
}

// Truncation returns a warning for the user if the output was truncated, and "" otherwise.
func (o ExecOut) Truncation() string {
	if !o.Cut {
		return ""
	}
	return fmt.Sprintf("output truncated: only the last %d KiB of each stream were kept; write large output to a file in a volume", MaxOutput/2>>10)
}
