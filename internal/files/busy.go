package files

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// busyTimeout is how long to keep retrying a newly written binary that fails to start with ETXTBSY.
//
// Linux does not run a file that is open for writing. If another goroutine forks while the binary is being
// written, the child process inherits the descriptor and holds it until it calls exec. That takes
// milliseconds, or longer on a loaded machine.
const busyTimeout = 5 * time.Second

// RetryWhileTextBusy calls run, which executes a binary that may just have been written. It retries for up to five
// seconds while the binary is still open for writing (ETXTBSY).
func RetryWhileTextBusy(run func() error) error {
	return backoff.Retry(context.Background(), backoff.Policy{
		Delay: 5 * time.Millisecond, Timeout: busyTimeout, Retryable: func(err error) bool { return errors.Is(err, syscall.ETXTBSY) },
	}, run)
}
