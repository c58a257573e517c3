package testenv

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/install/foundation"
)

// BuildKitOptions configure a private BuildKit daemon.
type BuildKitOptions struct {
	Dir   string   // the daemon's state directory; defaults to a temporary directory
	Allow []string // URLs or host:port pairs on this machine that builds may reach, including loopback addresses
	Args  []string // extra flags for `mesh-buildkit run`
	Env   []string // the daemon's environment variables, such as HTTP_PROXY
	// Programs is a directory that replaces /usr/local/sbin for the daemon only, to give it an emulator.
	Programs string
}

// BuildKitDaemon is a buildkitd that runs as it does in a mesh, with a confined network.
type BuildKitDaemon struct {
	Address string // unix:///path

	t        testing.TB
	programs string
	command  foundation.Command
	process  *process
}

var sharedBuildKit lazy[string]

// BuildKit returns the address of the daemon that all tests of this binary share.
func BuildKit(t testing.TB) string {
	t.Helper()
	d := newBuildKit(t, BuildKitOptions{})
	return sharedBuildKit.getOrStart(t, func(ctx context.Context) (string, error) { return d.Address, d.start(ctx) })
}

// StartBuildKit starts a daemon with an empty cache and stops it after the test.
func StartBuildKit(t testing.TB, options BuildKitOptions) *BuildKitDaemon {
	t.Helper()
	d := newBuildKit(t, options)
	d.Start()
	t.Cleanup(d.Stop)
	return d
}

// Buildctl returns the path of BuildKit's own client.
func Buildctl(t testing.TB) string {
	t.Helper()
	return pathToBuildKitBinary(t, "buildctl")
}

// ServeOutside serves HTTP in another network namespace, which builds can reach, and returns the URL.
func ServeOutside(t testing.TB, handler http.Handler) string {
	t.Helper()
	n := StartNeighbour(t)
	listener, err := openInNamespace(n.namespaceFile(), func() (net.Listener, error) { return net.Listen("tcp4", n.RemoteAddress+":0") })
	must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

func pathToBuildKitBinary(t testing.TB, name string) string {
	t.Helper()
	SkipShort(t)
	program, err := pinned.Program(t.Context(), name, os.Stderr)
	must(t, err)
	return program
}

func newBuildKit(t testing.TB, options BuildKitOptions) *BuildKitDaemon {
	t.Helper()
	RequirePrivileges(t)
	program := pathToBuildKitBinary(t, "buildkitd")
	dir, err := servers.tempDir("buildkit")
	must(t, err)
	if options.Dir != "" { // reach Dir through a symlink, to stay within the length limit of Unix socket paths
		dir = filepath.Join(dir, "link")
		must(t, os.MkdirAll(options.Dir, 0o700))
		must(t, os.Symlink(options.Dir, dir))
	}
	goMod, err := exec.CommandContext(t.Context(), "go", "env", "GOMOD").Output()
	must(t, err)
	return &BuildKitDaemon{t: t, programs: options.Programs, Address: "unix://" + dir + "/run/buildkitd.sock", command: foundation.Command{
		Exec: Program(t, filepath.Join(filepath.Dir(string(goMod)), "cmd", "mesh-buildkit")), Dir: dir,
		Args: append([]string{"run", "--dir", dir, "--buildkitd", program, "--network-allow", strings.Join(options.Allow, ",")}, options.Args...),
		Env:  append([]string{}, options.Env...),
	}}
}

// Start starts the daemon again after Kill or Stop, with the same address and cache.
func (d *BuildKitDaemon) Start() {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), startTimeout)
	defer cancel()
	must(d.t, d.start(ctx))
}

func (d *BuildKitDaemon) start(ctx context.Context) (err error) {
	command := d.command
	if d.programs != "" {
		const script = `mount --bind "$0" /usr/local/sbin && exec "$@"`
		command.Exec, command.Args = "/usr/bin/unshare", append([]string{"--mount", "/bin/sh", "-c", script, d.programs, command.Exec}, command.Args...)
	}
	if d.process, err = servers.startProcess(command, syscall.SIGTERM); err != nil {
		return err
	}
	return d.process.waitReady(ctx, func(ctx context.Context) error {
		for exec.CommandContext(ctx, d.command.Exec, "check", "--dir", d.command.Dir).Run() != nil {
			if ctx.Err() != nil {
				return fmt.Errorf("start buildkitd: %w", context.Cause(ctx))
			}
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
}

// Stop shuts the daemon down.
func (d *BuildKitDaemon) Stop() { d.process.kill() }

// Kill sends SIGKILL to buildkitd and waits until its supervisor has exited.
func (d *BuildKitDaemon) Kill() {
	d.t.Helper()
	for _, sandbox := range listChildPIDs(d.process.cmd.Process.Pid) {
		for _, daemon := range listChildPIDs(sandbox) {
			_ = syscall.Kill(daemon, syscall.SIGKILL) // the process may already have exited
		}
	}
	<-d.process.done
	d.Stop()
}

// Log returns the end of the daemon's output.
func (d *BuildKitDaemon) Log() string { return d.process.output.String() }

func listChildPIDs(parent int) []int {
	var children []int
	files, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, file := range files {
		status, _ := os.ReadFile(file)
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent)) {
			children = append(children, pid)
		}
	}
	return children
}
