package foundation

import (
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// launcher is the script that finds the installed RabbitMQ and its data at each start, and then execs it.
//
//go:embed broker.sh
var launcher []byte

func (b Broker) launcherPath() string { return b.path("run") }

func (b Broker) writeLauncher() error {
	// Block forks while the script is open for writing. A child would inherit the descriptor, and starting
	// the script would fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return writeOwnedFile(b.launcherPath(), launcher, 0o700, b.User)
}

// UpdateLauncher replaces the start script that an earlier release of Mesh wrote. The server uses the new
// script from its next start. UpdateLauncher does nothing if [Broker.Init] has never run in b.Dir.
func (b Broker) UpdateLauncher() error {
	if _, err := os.Stat(b.launcherPath()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return b.writeLauncher()
}
