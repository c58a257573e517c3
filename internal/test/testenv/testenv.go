// Package testenv provides real servers for tests: PostgreSQL, RabbitMQ, Git and container engines.
// A shared server starts on first use, with its own temporary directory and ports, and stops after
// the last test of the binary.
//
// A package that uses servers needs this TestMain:
//
//	func TestMain(m *testing.M) { testenv.Run(m) }
//
// Without -run, the long tests are left out. Under -short, tests that request a server, privileges or
// an installed program are skipped. Run also checks for leaked goroutines. If the test binary is killed
// or times out, a watchdog process sees its pipe close, kills the servers and removes their directories.
package testenv

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// startTimeout limits the start of one server. It allows for many test packages sharing two cores.
const startTimeout = 5 * time.Minute

// TestingM is the part of *testing.M that Run and Wrap use.
type TestingM interface{ Run() int }

// Run runs the tests, stops their servers, checks for leaked goroutines, and exits.
func Run(m TestingM, options ...goleak.Option) {
	goleak.VerifyTestMain(Wrap(m), options...)
}

// Wrap returns a TestingM that stops the servers after the tests. Use it with another runner, such as
// testscript.Main.
func Wrap(m TestingM) TestingM { return cleanupRunner{m} }

type cleanupRunner struct{ inner TestingM }

func (w cleanupRunner) Run() int {
	_ = os.Setenv("MESH_HOST_PROTECT", "off") // the tests' hosts share this machine's disk and memory
	leaveOutLongTests()
	code := w.inner.Run()
	if err := StopServers(); err != nil {
		fmt.Fprintln(os.Stderr, "testenv:", err)
		code = max(code, 1)
	}
	return code
}

// StopServers stops the servers that this process has started, and removes their files. [Run] and [Wrap] call it.
func StopServers() error { return servers.stopAll() }

// servers holds the servers that all tests in this binary share.
var servers = &serverPool{roots: map[string]string{}}

// serverPool owns the server processes that tests have started, such as PostgreSQL, and their directories.
type serverPool struct {
	postgres        lazy[foundation.Postgres]
	broker          lazy[*PrivateBroker]
	clean           brokerPool
	leased          sync.Map // maps each testing.TB to the BrokerInfo that CleanBroker returned for it
	inMemory        sync.Map // the same for ControllerBroker
	engine          lazy[string]
	podman          lazy[string]
	recentDockers   sync.Map // maps an image store to a *lazy[string]
	isolatedEngines sync.Map // maps a container engine's address to a PID in its network namespace
	programs        sync.Map // maps a main package's directory to a function that compiles it once

	mu        sync.Mutex
	processes []*process
	roots     map[string]string // maps a parent directory to the temporary directory created in it
}

// lazy starts a server on first use. It caches a failure, so that later tests do not repeat a slow attempt.
type lazy[T any] struct {
	once  sync.Once
	value T
	err   error
}

func (l *lazy[T]) getOrStart(t testing.TB, start func(context.Context) (T, error)) T {
	t.Helper()
	SkipShort(t)
	l.once.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
		defer cancel()
		l.value, l.err = start(ctx)
	})
	if l.err != nil {
		t.Fatalf("testenv: %v", l.err)
	}
	return l.value
}

// SkipShort leaves a test to make test-all, because make test passes -short. Call it before starting a server. A test must
// not do less under -short instead: CI does not repeat a test that has passed.
func SkipShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short leaves this test to make test-all")
	}
}

// RequireInstalled returns the path of a program that make test does not install. It skips the test under -short, and if the
// program is missing.
func RequireInstalled(t testing.TB, program string) string {
	t.Helper()
	SkipShort(t)
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skipf("%s is not installed; run scripts/deps", program)
	}
	return path
}

// stopAll stops the servers, newest first, and removes their files.
func (p *serverPool) stopAll() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var err error
	for _, process := range slices.Backward(p.processes) {
		process.kill()
	}
	p.processes = nil
	for _, root := range p.roots {
		err = errors.Join(err, RemoveMounted(root))
	}
	clear(p.roots)
	return err
}

// RemoveMounted unmounts everything under dir and then removes dir. Use it for a container engine's
// directory, where mounts remain after the engine stops.
func RemoveMounted(dir string) error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(mounts)) {
		if point := strings.ReplaceAll(strings.Fields(line)[1], `\040`, " "); strings.HasPrefix(point, dir+"/") {
			_ = syscall.Unmount(point, syscall.MNT_DETACH) // RemoveAll reports anything that stays mounted
		}
	}
	return os.RemoveAll(dir)
}

// process is one running server with its watchdog.
type process struct {
	cmd      *exec.Cmd
	done     chan struct{} // closed when the process has exited
	err      error         // result of Wait; valid once done is closed
	output   *tailBuffer
	watchdog *exec.Cmd
	release  *os.File // pipe to the watchdog process, which kills the server when the pipe closes
	quit     syscall.Signal
}

// startProcess runs command, with a watchdog that kills it if the test binary dies. stopSignal should be the
// fastest signal that stops the server without leaking resources.
func (p *serverPool) startProcess(command foundation.Command, stopSignal syscall.Signal) (*process, error) {
	cmd, err := command.Cmd(context.Background())
	if err != nil {
		return nil, err
	}
	// Start the server in a new Unix session, because Linux divides CPU time evenly between sessions. If
	// RabbitMQ shared a session with `go test`, it would compete with every compiler and test thread, and
	// take minutes to start. Setsid also creates a process group, so the server can be killed together with
	// its children.
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Setsid = false, true
	started := &process{cmd: cmd, done: make(chan struct{}), output: &tailBuffer{}, quit: stopSignal}
	cmd.Stdout, cmd.Stderr = started.output, started.output
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", command.Exec, err)
	}
	go func() {
		started.err = cmd.Wait()
		close(started.done)
	}()
	p.mu.Lock()
	roots := slices.Collect(maps.Values(p.roots))
	p.processes = append(p.processes, started)
	p.mu.Unlock()
	if err := started.startWatchdog(roots); err != nil {
		started.kill()
		return nil, err
	}
	return started, nil
}

// watchScript is a watchdog that stops a test server if the test binary dies, which it detects as EOF on
// stdin. It sends the quit signal to the server's process group, and SIGKILL ten seconds later. A test binary
// that exits normally kills the watchdog first.
const watchScript = `cat >/dev/null
kill "-$2" "-$1" 2>/dev/null
n=0
while kill -0 "-$1" 2>/dev/null && [ $n -lt 100 ]; do sleep 0.1; n=$((n+1)); done
kill -KILL "-$1" 2>/dev/null
shift 2
rm -rf -- "$@"`

func (s *process) startWatchdog(tempDirs []string) error {
	read, write, err := os.Pipe()
	if err != nil {
		return err
	}
	defer read.Close()
	watchdog := exec.Command("/bin/sh", "-c", watchScript, "watchdog",
		strconv.Itoa(s.cmd.Process.Pid), strconv.Itoa(int(s.quit)))
	watchdog.Args = append(watchdog.Args, tempDirs...)
	watchdog.Stdin = read
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := watchdog.Start(); err != nil {
		write.Close()
		return fmt.Errorf("start watchdog: %w", err)
	}
	s.watchdog, s.release = watchdog, write
	return nil
}

// kill stops the server's process group and waits for the server to exit.
func (s *process) kill() {
	if s.watchdog != nil {
		_ = syscall.Kill(-s.watchdog.Process.Pid, syscall.SIGKILL)
		_ = s.watchdog.Wait()
		_ = s.release.Close()
		s.watchdog = nil
	}
	group := -s.cmd.Process.Pid
	select {
	case <-s.done: // already exited; send no signal, because its process group ID may have been reused
		return
	default:
	}
	_ = syscall.Kill(group, s.quit)
	select {
	case <-s.done:
	case <-time.After(10 * time.Second):
		_ = syscall.Kill(group, syscall.SIGKILL)
		<-s.done
	}
}

// waitReady calls waitFn, which must block until the server is ready. If the server exits first, waitFn's
// context is cancelled.
func (s *process) waitReady(ctx context.Context, waitFn func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-s.done:
			cancel(errors.New("the server exited"))
		case <-stop:
		}
	}()
	if err := waitFn(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, s.output)
	}
	return nil
}

// tailBuffer retains the last tailSize bytes of a server's output.
type tailBuffer struct {
	mu   sync.Mutex
	data []byte
}

const tailSize = 16 << 10

func (b *tailBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.data = append(b.data, p...)
	if len(b.data) > tailSize {
		b.data = append([]byte(nil), b.data[len(b.data)-tailSize:]...)
	}
	return len(p), nil
}

func (b *tailBuffer) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.data = nil
}

func (b *tailBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.data)
}
