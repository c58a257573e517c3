package foundation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// ReplaceCertificate installs a new RabbitMQ certificate, which must match the existing private key. A
// running server presents it to new connections; existing connections stay open.
func (b Broker) ReplaceCertificate(ctx context.Context, certPEM []byte) error {
	if err := writeOwnedFile(b.path("server.crt"), certPEM, 0o600, b.User); err != nil {
		return err
	}
	if _, running, err := runningPid(b.PidFile(), "beam"); err != nil || !running {
		return err
	}
	// Clear the certificate cache, or RabbitMQ would take several minutes to notice the new file.
	command, err := b.Control("--silent", "eval", "ssl:clear_pem_cache().")
	if err != nil {
		return err
	}
	cmd, err := command.Cmd(ctx)
	if err != nil {
		return err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("reload RabbitMQ certificate: %w: %s", err, outputTail(out))
	}
	return nil
}

// ReplaceCertificate installs a new PostgreSQL certificate, which must match the existing private key. A
// running server presents it to new connections; existing connections stay open.
func (p Postgres) ReplaceCertificate(certPEM []byte) error {
	if err := writeOwnedFile(filepath.Join(p.dataDir(), "server.crt"), certPEM, 0o600, p.User); err != nil {
		return err
	}
	pid, running, err := runningPid(p.PidFile(), p.dataDir())
	if err != nil || !running {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
		return fmt.Errorf("reload PostgreSQL certificate: %w", err)
	}
	return nil
}

// runningPid reads a PID file and reports whether that process is running. After a crash, an unrelated
// process may have the same PID. A process therefore counts only if its command line contains
// commandSubstring.
func runningPid(pidFile, commandSubstring string) (pid int, running bool, err error) {
	text, err := os.ReadFile(pidFile)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	first, _, _ := strings.Cut(string(text), "\n")
	if pid, err = strconv.Atoi(strings.TrimSpace(first)); err != nil {
		return 0, false, fmt.Errorf("parse PID file %s: %w", pidFile, err)
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return pid, err == nil && bytes.Contains(line, []byte(commandSubstring)), nil
}
