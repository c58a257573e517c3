// Package remote runs scripts on a server and forwards ports to it, with the system's ssh. The user's keys, agent,
// known hosts and ~/.ssh/config therefore apply.
package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/shellword"
)

// sshFailed is the exit code with which ssh reports its own errors.
const sshFailed = 255

// ErrConnection is wrapped by the errors of ssh itself, as opposed to those of a script.
var ErrConnection = errors.New("the SSH connection failed")

// Host is an SSH destination.
type Host struct {
	Destination string
	// Address is the name or IP address that ssh connects to. It is empty if ssh uses a jump host or proxy.
	Address string

	options    []string
	controlDir string
	sudo       string // precedes each script's shell
	password   []byte // sudo's, with a newline
	logins     loginLimiter
}

var destinationPattern = regexp.MustCompile(`^(ssh://(\w[\w.@-]*@)?(\w[\w.-]*|\[[\da-fA-F:]+\])(:\d+)?|(\w[\w.@-]*@)?(\w[\w.-]*|[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F:]*))$`)

// CheckDestination refuses text that ssh could read as an option, or pass to a ProxyCommand's shell.
func CheckDestination(destination string) error {
	if !destinationPattern.MatchString(destination) {
		return fmt.Errorf("%q is not an SSH destination: use USER@HOST, ssh://USER@HOST:PORT or a Host of ~/.ssh/config", destination)
	}
	return nil
}

// New reads ssh's configuration for a destination. It does not connect.
func New(ctx context.Context, destination string) (*Host, error) {
	if err := CheckDestination(destination); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, "ssh", "-G", "-T", "--", destination).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("read ssh's configuration for %s: %s", destination, bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return nil, fmt.Errorf("%w; install OpenSSH's client", err)
	}
	config := map[string]string{}
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		config[key] = value
	}
	h := &Host{Destination: destination, options: []string{"-T", "-a", "-x", "-oRemoteCommand=none", "-oConnectTimeout=20", "-oServerAliveInterval=15"}}
	if config["stricthostkeychecking"] == "false" { // which would also accept a changed key
		h.options = append(h.options, "-oStrictHostKeyChecking=accept-new")
	}
	if config["proxyjump"]+config["proxycommand"] == "" {
		h.Address = config["hostname"]
	}
	return h, nil
}

const batchMode = "-oBatchMode=yes"

// DisablePrompts makes ssh fail instead of asking for a password, a passphrase or trust in an unknown host key.
func (h *Host) DisablePrompts() { h.options = append(h.options, batchMode) }

// RequireKnownHost makes ssh refuse a host whose key it does not know. The first value of an option counts.
func (h *Host) RequireKnownHost() {
	h.options = slices.Insert(h.options, 0, "-oStrictHostKeyChecking=yes")
}

var destinationHost = regexp.MustCompile(`^(ssh://)?(.*@)?(?:\[.*\]|[^:]*)(:\d+)?$`)

// WithHost returns a destination with the same user and port, for another host name or IPv4 address.
func WithHost(destination, host string) string {
	parts := destinationHost.FindStringSubmatch(destination)
	if parts == nil || parts[1] == "" { // only a URL has a port
		return destination[:strings.LastIndex(destination, "@")+1] + host
	}
	return parts[1] + parts[2] + host + parts[3]
}

func (h *Host) command(ctx context.Context, options []string, remoteCommand ...string) *exec.Cmd {
	sharing := []string{"-oControlPath=none"} // a forwarding would outlive the command in the user's own shared connection
	if h.controlDir != "" {
		sharing = []string{"-oControlMaster=auto", "-oControlPersist=60", "-oControlPath=" + h.controlDir + "/socket"}
	} else {
		h.logins.wait(ctx)
	}
	cmd := exec.CommandContext(ctx, "ssh", slices.Concat(h.options, sharing, options, []string{"--", h.Destination}, remoteCommand)...)
	cmd.WaitDelay = time.Second // a ProxyCommand can keep the output open
	return cmd
}

// LogIn connects, and arranges for scripts to run as root. It calls askPassword if sudo needs one. Later commands share
// the connection, so that ssh asks only once, except on Windows, whose ssh cannot do that. The caller must call Close.
func (h *Host) LogIn(ctx context.Context, log io.Writer, askPassword func() ([]byte, error)) error {
	if runtime.GOOS != "windows" {
		h.controlDir, _ = os.MkdirTemp("/tmp", "mesh-ssh-") // $TMPDIR on macOS is too long for a socket; sharing is optional
	}
	values, err := h.Values(ctx, log, `if [ "$(id -u)" = 0 ]; then value access root
elif ! command -v sudo >/dev/null; then value access none
elif sudo -k -n true 2>/dev/null; then value access sudo
else value access password; fi`)
	if err != nil {
		return err
	}
	switch values["access"] {
	case "root":
	case "sudo":
		h.sudo = "sudo -H -n "
	case "password":
		password, err := askPassword()
		if err != nil {
			return err
		}
		// With -k, sudo always consumes the password's line, so no script can read it.
		h.sudo, h.password = "sudo -H -k -S -p '' ", slices.Concat(password, []byte("\n"))
		if err := h.Run(ctx, nil, log, log, "true"); err != nil {
			return fmt.Errorf("run sudo: %w; check the password, and that the user may use sudo", err)
		}
	default:
		return fmt.Errorf("%s is not root, and the server has no sudo: connect as root", h.Destination)
	}
	return nil
}

// Close ends the shared connection.
func (h *Host) Close() {
	if h.controlDir != "" {
		_ = h.command(context.Background(), []string{"-O", "exit"}).Run() // it may never have started
		os.RemoveAll(h.controlDir)
	}
}

// Run runs a script with sh -e. Its arguments reach it unchanged, and are visible to the server's other users. stdin may be nil.
func (h *Host) Run(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer, script string, args ...string) error {
	words := append([]string{"PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; " + script, "sh"}, args...)
	for i, word := range words {
		words[i] = shellword.Quote(word)
	}
	cmd := h.command(ctx, nil, h.sudo+"sh -ec "+strings.Join(words, " "))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(h.password), stdout, stderr
	if stdin != nil {
		cmd.Stdin = io.MultiReader(cmd.Stdin, stdin)
	}
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case cmd.ProcessState.ExitCode() == sshFailed:
		return fmt.Errorf("%s: %w", h.Destination, ErrConnection)
	default:
		return fmt.Errorf("on %s: %w", h.Destination, err)
	}
}

// Values runs a script, and returns what it passed to the shell function "value NAME TEXT", with spaces for newlines.
// It logs other output only if the script fails: a server that refuses root, for example, prints which user to log in as.
func (h *Host) Values(ctx context.Context, log io.Writer, script string, args ...string) (map[string]string, error) {
	return h.ValuesWithInput(ctx, nil, log, script, args...)
}

// ValuesWithInput is like [Host.Values], with a standard input.
func (h *Host) ValuesWithInput(ctx context.Context, stdin io.Reader, log io.Writer, script string, args ...string) (map[string]string, error) {
	const define = `value() { echo; printf "mesh-value %s %s" "$1" "$2" | tr "\n" " "; echo; }; `
	var out bytes.Buffer
	err := h.Run(ctx, stdin, &out, log, define+script, args...)
	values := map[string]string{}
	for line := range strings.Lines(out.String()) {
		if pair, ok := strings.CutPrefix(line, "mesh-value "); ok {
			name, text, _ := strings.Cut(pair, " ")
			values[name] = strings.TrimSpace(text)
		} else if err != nil && strings.TrimSpace(line) != "" {
			fmt.Fprintln(log, strings.TrimSpace(line))
		}
	}
	return values, err
}
