package buildkitd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
	"github.com/mesh-control/mesh/internal/lock"
)

// Paths relative to a daemon's directory.
const (
	socketFile       = "run/buildkitd.sock" // served by the supervisor
	daemonSocketFile = "daemon.sock"
	standbyFile      = "standby.sock" // accepts connections once the daemon starts on demand
	controlFile      = "control.sock"
	configFile       = "buildkitd.toml"
	cniFile          = "cni.json"
	resolvFile       = "resolv.conf"
)

const stopTimeout = 5 * time.Second

// Daemon describes one buildkitd. Daemons with different directories can share a machine.
type Daemon struct {
	Program   string // path of buildkitd
	Dir       string // holds the cache, and the socket run/buildkitd.sock
	CacheSize int64  // bytes of cache that garbage collection retains
	Processes int    // maximum number of processes across all running build steps; 0 means no limit
	Relay     *relay.Relay
	// IdleTimeout is the time without a client after which buildkitd stops until the next one; 0 keeps it running.
	IdleTimeout time.Duration
}

// RunHelper checks whether this executable was started as buildkitd's init process, runtime or CNI plugin and, if so,
// performs that role. A program that uses [Daemon.Run] must call RunHelper at startup, and exit if it returns
// true.
func RunHelper() (ran bool, err error) {
	switch name := filepath.Base(os.Args[0]); name {
	case initName:
		return true, runInit(os.Args[1])
	case runtimeName:
		return true, execRuntime(os.Args[1:])
	case relayPlugin, loopbackPlugin:
		return true, runCNIPlugin(name)
	}
	return false, nil
}

// Run runs the daemon until it exits or ctx is cancelled. It changes the working directory to d.Dir so that
// it can use relative socket paths; absolute ones may exceed the kernel's length limit.
func (d Daemon) Run(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errors.New("running buildkitd requires root")
	}
	program, err := filepath.Abs(d.Program)
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(d.Dir, filepath.Dir(socketFile)), 0o700), os.Chdir(d.Dir)); err != nil {
		return err
	}
	held, err := lock.Exclusive("lock")
	if err != nil {
		return fmt.Errorf("lock buildkitd directory %s: %w", d.Dir, err)
	}
	defer held.Close()
	group, err := cgroupForStateDir(".")
	if err != nil {
		return err
	}
	defer group.remove()
	if err := group.limitProcesses(d.Processes); err != nil {
		return fmt.Errorf("set the process limit for build steps (to disable the limit, set processes=0): %w", err)
	}
	if err := d.writeConfig(group.name); err != nil {
		return err
	}
	return d.serveOnDemand(ctx, func(ctx context.Context) error {
		control, err := startControlServer(ctx, d.Relay)
		if err != nil {
			return err
		}
		defer control.Close()
		return runSandboxedBuildkitd(ctx, program)
	})
}

// runSandboxedBuildkitd runs buildkitd in new Linux namespaces, under an init process. If the init process or
// the calling process dies, the kernel kills all build steps and removes their mounts.
func runSandboxedBuildkitd(ctx context.Context, program string) error {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the thread that started the child exits, so keep that thread alive
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, "/proc/self/exe", program)
	cmd.Args[0], cmd.Stdout, cmd.Stderr = initName, os.Stdout, os.Stderr
	cmd.Env = []string{"PATH=" + pinned.SearchPath, "HOME=/run"}
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"} {
		if value := os.Getenv(name); value != "" {
			cmd.Env = append(cmd.Env, name+"="+value, strings.ToLower(name)+"="+value) // set the lowercase name too: git reads http_proxy but not HTTP_PROXY
		}
	}
	if bundle := os.Getenv("SSL_CERT_FILE"); bundle != "" {
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+bundle)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL, Setpgid: true,
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	if err := cmd.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("run buildkitd: %w", err)
	}
	return nil
}

// Check returns nil if the daemon in dir is serving requests, or will be started for the next one. It does not start it.
func Check(ctx context.Context, dir string) error {
	parent, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer parent.Close()
	dial := func(socket string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), socket))
	}
	conn, err := dial(daemonSocketFile)
	if err == nil {
		defer conn.Close()
		// buildkitd accepts connections before it is ready, so wait for the first byte of its HTTP/2
		// handshake.
		_ = conn.SetDeadline(time.Now().Add(3 * time.Second))
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		if standby, err := dial(standbyFile); err == nil {
			return standby.Close()
		}
	}
	if err != nil {
		return fmt.Errorf("buildkitd does not respond at %s: %w", filepath.Join(dir, socketFile), err)
	}
	return nil
}
