package grants

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"
)

// ErrUnreachable marks an error of a server that may be starting. [Watch] retries sooner after it.
var ErrUnreachable = errors.New("connect to the server")

// Watch calls apply at each interval and whenever the grants directory changes, until ctx is done. It logs a result only
// if it differs from the previous one.
func Watch(ctx context.Context, directory string, interval time.Duration, log *slog.Logger, apply func() error) {
	lastLogged := "nothing yet"
	for {
		seen := directoryModTime(directory)
		err := apply()
		if ctx.Err() != nil {
			return
		}
		text := ""
		if err != nil {
			text = err.Error()
		}
		if text != lastLogged {
			if lastLogged = text; err != nil {
				log.Warn("failed to apply some grants", "error", text)
			} else {
				log.Info("all grants applied")
			}
		}
		deadline := time.Now().Add(interval)
		if errors.Is(err, ErrUnreachable) { // the server may be starting, and consumers wait for their logins
			deadline = time.Now().Add(min(interval, reconnectInterval))
		}
		for time.Now().Before(deadline) && directoryModTime(directory).Equal(seen) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(min(pollInterval, interval)):
			}
		}
	}
}

// pollInterval is how often the grants directory is checked. It is short because a new module may already be
// waiting to connect. The module cannot connect until the provisioner has read its grant and created its login.
const pollInterval = 100 * time.Millisecond

const reconnectInterval = 300 * time.Millisecond

// directoryModTime returns when a file was last added to or removed from a directory. Updating a grant file
// also changes this time, because the update renames a new file over the old one.
func directoryModTime(directory string) time.Time {
	info, err := os.Stat(directory)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
