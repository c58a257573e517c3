// Package foundation configures PostgreSQL and RabbitMQ to run as foreground processes, each in a directory
// of its own.
//
// [Postgres] and [Broker] have the same main methods. Init is idempotent: it preserves existing data and
// rewrites the configuration. Command returns the program to supervise. That process is the server itself, so
// it receives signals directly and none of its children outlive it. WaitReady waits until the server responds
// to a client, not just until its port is open.
//
// Only the machine's binaries are used, never its configuration, data or running servers. Servers with
// different directories and ports are independent.
package foundation

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// Command is one program to run in the foreground.
type Command struct {
	Exec string
	Args []string // without the program's own name
	Env  []string // the whole environment, as KEY=value
	Dir  string
	User string // user to run as; "" means the current user
	// StopSignal stops the program gracefully. The default is SIGTERM.
	StopSignal string
}

// Cmd returns an [exec.Cmd] that runs c in its own process group. Running as another user requires root.
func (c Command) Cmd(ctx context.Context) (*exec.Cmd, error) {
	cmd := exec.CommandContext(ctx, c.Exec, c.Args...)
	cmd.Env, cmd.Dir = c.Env, c.Dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	credential, err := lookupUIDAndGID(c.User)
	if err != nil {
		return nil, err
	}
	cmd.SysProcAttr.Credential = credential
	return cmd, nil
}

// lookupUIDAndGID returns the IDs of the named system user. It returns nil if name is empty or is the current
// user.
func lookupUIDAndGID(name string) (*syscall.Credential, error) {
	if name == "" {
		return nil, nil
	}
	account, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("look up system user %s: %w", name, err)
	}
	uid, err := strconv.ParseUint(account.Uid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("parse UID for user %s: %w", name, err)
	}
	gid, err := strconv.ParseUint(account.Gid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("parse GID for user %s: %w", name, err)
	}
	if int(uid) == os.Geteuid() {
		return nil, nil
	}
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("run as user %s: switching users requires root", name)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// lookupOwner returns the named user's UID and GID as a files.Owner, or files.KeepOwner for the current user.
func lookupOwner(name string) (files.Owner, error) {
	credential, err := lookupUIDAndGID(name)
	if err != nil || credential == nil {
		return files.KeepOwner, err
	}
	return files.Owner{UID: int(credential.Uid), GID: int(credential.Gid)}, nil
}

// createPrivateDir creates dir with mode 0700, owned by the named user.
func createPrivateDir(dir, username string) error {
	owner, err := lookupOwner(username)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	if err := os.Lchown(dir, owner.UID, owner.GID); err != nil {
		return fmt.Errorf("chown directory %s to user %s: %w", dir, username, err)
	}
	return nil
}

// writeOwnedFile atomically replaces path with a file owned by the named user.
func writeOwnedFile(path string, data []byte, mode fs.FileMode, username string) error {
	owner, err := lookupOwner(username)
	if err != nil {
		return err
	}
	return files.Write(path, data, mode, owner)
}

// findNewestProgram returns the path that matches pattern and has the highest version number.
func findNewestProgram(pattern, description, debianPackage string) (string, error) {
	found, err := filepath.Glob(pattern)
	if err != nil {
		return "", fmt.Errorf("find installed %s: %w", description, err)
	}
	if len(found) == 0 {
		return "", fmt.Errorf("find %s: no file matches %s; install it with: apt install %s", description, pattern, debianPackage)
	}
	return slices.MaxFunc(found, compareVersions), nil
}

// compareVersions compares the version numbers in two paths numerically, so that 9 sorts before 15.
func compareVersions(a, b string) int {
	return slices.Compare(parseNumbersInPath(a), parseNumbersInPath(b))
}

func parseNumbersInPath(path string) []int {
	var all []int
	for _, field := range strings.FieldsFunc(path, func(r rune) bool { return r < '0' || r > '9' }) {
		if n, err := strconv.Atoi(field); err == nil {
			all = append(all, n)
		}
	}
	return all
}

// retryUntilSuccess calls fn until it returns nil. If ctx is done first, the returned error includes fn's
// last error.
func retryUntilSuccess(ctx context.Context, description string, fn func(context.Context) error) error {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		err := fn(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w: %w", description, context.Cause(ctx), err)
		case <-ticker.C:
		}
	}
}
