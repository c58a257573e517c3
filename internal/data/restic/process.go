package restic

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/egress"
)

const (
	// interruptTimeout is how long an interrupted restic may take to remove its lock. The next call removes one that remains.
	interruptTimeout = 3 * time.Second
	// Restic has stalled if it reads and writes less than stallBytes within stallTimeout. Version 0.14 would wait forever for a
	// target that accepts connections and does not respond. The time exceeds that for which a dump waits for its locks.
	stallTimeout = 15 * time.Minute
	stallBytes   = 256 << 10
)

func (r Repository) command(ctx context.Context, program string, args []string) *exec.Cmd {
	if r.Background {
		if nice, err := exec.LookPath("nice"); err == nil { // Linux derives the disk's priority from that for the CPU
			args = append([]string{"-n", "10", program}, args...)
			program = nice
		}
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = interruptTimeout
	if egress.IsBlocked() && strings.HasPrefix(r.Location, "s3:") {
		egress.Exempt(cmd)
	}
	return cmd
}

// interruptIfStalled watches a process until ctx is done. It does nothing on a system that does not count a process's I/O.
func interruptIfStalled(ctx context.Context, pid int, interrupt context.CancelCauseFunc) {
	const pollsPerTimeout = 15
	var mark int64
	for idlePolls := 1; backoff.Sleep(ctx, stallTimeout/pollsPerTimeout); idlePolls++ {
		transferred, err := readTransferredBytes(pid)
		switch {
		case err != nil:
			return
		case transferred-mark >= stallBytes:
			mark = transferred
			idlePolls = 0
		case idlePolls == pollsPerTimeout:
			interrupt(fmt.Errorf("%w for %s; check that the backup target responds", ErrStalled, stallTimeout))
		}
	}
}

// readTransferredBytes counts files, pipes and sockets.
func readTransferredBytes(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, err
	}
	var read, written int64
	if _, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written); err != nil {
		return 0, err
	}
	return read + written, nil
}
