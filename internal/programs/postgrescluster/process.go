package postgrescluster

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/programs/provider"
)

const (
	serverUID    = 999 // the image's account postgres
	restartPause = 3 * time.Second
)

// process is a child that is restarted by the next call to start after it has exited.
type process struct {
	cmd     *exec.Cmd
	exited  chan struct{}
	started time.Time
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.cmd != nil
	}
}

// start does nothing if the process runs, or has just been started.
func (p *process) start(program string, args ...string) error {
	if p.running() || time.Since(p.started) < restartPause {
		return nil
	}
	cmd, exited := exec.Command(program, args...), make(chan struct{}) //nolint:noctx // stop ends it gracefully
	// The container's PGHOST would lead Patroni's programs to the leader.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + privateDirectory}
	if runtime.GOARCH != "amd64" { // etcd 3.4 requires this
		cmd.Env = append(cmd.Env, "ETCD_UNSUPPORTED_ARCH="+runtime.GOARCH)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = "/", os.Stderr, os.Stderr, provider.AsUser(serverUID)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", program, err)
	}
	p.cmd, p.exited, p.started = cmd, exited, time.Now()
	go func() {
		_ = cmd.Wait() // it has logged its own error
		close(exited)
	}()
	return nil
}

func (p *process) signal(s syscall.Signal) {
	if p.running() {
		_ = p.cmd.Process.Signal(s) // fails only if it has exited
	}
}

func (p *process) stop() {
	if p.signal(syscall.SIGTERM); p.cmd != nil {
		<-p.exited
	}
}

// runAsInit runs this program again as a child, and reaps orphans: Patroni detaches PostgreSQL. The container's field "init" would do
// that too, but the catalogue of the first release rejects it.
func runAsInit() (exitCode int) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	//nolint:gosec // the program starts itself with its own arguments
	child, err := os.StartProcess("/proc/self/exe", os.Args, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	go func() { _ = child.Signal(<-signals) }()
	for {
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(-1, &status, 0, nil); pid == child.Pid {
			return status.ExitStatus()
		}
	}
}
