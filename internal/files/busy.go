package files

import (
	"errors"
	"syscall"
	"time"
)

// busyTimeout limits the retries when executing a newly written binary fails with ETXTBSY. A child process
// that was forked during the write inherits the open file, which keeps the binary busy until that child calls
// exec. That takes milliseconds, or longer on a loaded machine.
const busyTimeout = 5 * time.Second

// RetryWhileTextBusy calls run, which executes a binary that may just have been written. It retries for up to five
// seconds while the binary is still open for writing (ETXTBSY).
func RetryWhileTextBusy(run func() error) error {
	for until := time.Now().Add(busyTimeout); ; time.Sleep(5 * time.Millisecond) {
		if err := run(); !errors.Is(err, syscall.ETXTBSY) || time.Now().After(until) {
			return err
		}
	}
}
