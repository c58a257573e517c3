package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// A service or container that restarts LoopRestarts times within LoopWindow is in a crash loop, which counts
// as a failure.
const (
	LoopRestarts = 3
	LoopWindow   = time.Minute
)

// Config configures a [Supervisor].
type Config struct {
	State string // the host's state directory; also set in each service's environment, so that the host can recognise its own processes
	Root  string // the node's root directory, or ""; determines the name of the host's systemd unit
	Log   *slog.Logger
	// Changed is called after the status of a service changes.
	Changed func()
	// Held and Recorded are optional fault injection hooks. Held is called just before a new process's pid is
	// saved to disk, and Recorded just after. Both run before the process executes the service's program.
	Held, Recorded func()
}

// Supervisor runs and restarts services. The services keep running after the Supervisor is closed. Their
// processes are recorded on disk, so that mesh-host can resume supervising them after it restarts.
type Supervisor struct {
	config        Config
	waits         *timing.Waits
	records, logs string // directories for the services' state files and log files

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	mu      sync.Mutex
	units   map[string]*supervisedService
}

// serviceRecord is the persistent state of a service.
type serviceRecord struct {
	ID      string  `json:"id"`
	Spec    string  `json:"spec"`
	Trigger string  `json:"trigger,omitempty"`
	Program Program `json:"program"`
	ProcessID
	Boot     string `json:"boot"`
	Restarts int    `json:"restarts"`
	LastExit *int   `json:"lastExit,omitempty"`
	Since    int64  `json:"since"`           // Unix seconds
	Ended    bool   `json:"ended,omitempty"` // exited, and its restart policy does not restart it
	// Fallback is the version to restore if this one fails its health check. It is nil once the check has
	// passed.
	Fallback     *Fallback     `json:"fallback,omitempty"`
	Predecessors []predecessor `json:"predecessors,omitempty"`
	LogStart     int64         `json:"logStart,omitempty"` // offset in the log at which the latest run's output starts
}

// Fallback is an earlier version of a service.
type Fallback struct {
	Spec    string  `json:"spec"`
	Program Program `json:"program"`
	// Archive is the path of the symlink to the service's unpacked archive. Version is the directory that the
	// symlink pointed to before the service was updated. Both fields are empty if the update did not change
	// the archive.
	Archive string `json:"archive,omitempty"`
	Version string `json:"version,omitempty"`
	// ArchiveID is the archive's resource id.
	ArchiveID string `json:"archiveID,omitempty"`
}

// supervisedService is one service under supervision.
type supervisedService struct {
	record       serviceRecord
	proc         *process // nil if not running
	err          error    // why the service could not be started
	restartTimes []time.Time
	stop         context.CancelFunc
	stopped      chan struct{}
}

// recordRestart counts a restart, and retains only the recent restart times that [Looping] needs to detect a
// crash loop.
func (u *supervisedService) recordRestart(at time.Time) {
	u.record.Restarts++
	u.restartTimes = append(u.restartTimes, at)
	u.restartTimes = u.restartTimes[max(0, len(u.restartTimes)-LoopRestarts):]
}

// Status is the current state of a service.
type Status struct {
	Spec, Trigger string
	Program       Program
	Running       bool
	Ended         bool
	Looping       bool
	Err           error
	Restarts      int
	LastExit      *int
	Since         time.Time
	Pid           int
	Fallback      *Fallback
	HandingOver   bool // an earlier process still runs; see [Supervisor.HandOver]
}

// Open returns a Supervisor that has adopted the services recorded in the state directory.
func Open(config Config) (*Supervisor, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Supervisor{
		config: config, records: filepath.Join(config.State, "services"), logs: filepath.Join(config.State, "logs"),
		waits: &timing.Default, ctx: ctx, cancel: cancel, units: map[string]*supervisedService{},
	}
	if err := os.MkdirAll(s.records, 0o700); err != nil {
		return nil, err
	}
	names, err := filepath.Glob(filepath.Join(s.records, "*.json"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		var r serviceRecord
		if err := files.ReadJSON(name, &r); err != nil || r.ID == "" {
			config.Log.Warn("service record is damaged; rebuilding it from the running process", "file", name, "error", err)
			continue
		}
		s.adoptService(r)
	}
	s.adoptUnrecordedServices()
	return s, nil
}

// adoptService resumes supervision of a service that an earlier host process started. If the service has
// since exited, the next update starts it again.
func (s *Supervisor) adoptService(r serviceRecord) {
	u := &supervisedService{record: r}
	s.units[r.ID] = u
	if r.Boot != bootID() {
		u.record.Predecessors = nil
		return
	}
	if r.Pid == 0 {
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	proc, err := adoptProcess(ctx, r.ProcessID)
	if err != nil {
		cancel()
		return
	}
	u.proc, u.stop, u.stopped = proc, cancel, make(chan struct{})
	s.running.Go(func() { s.superviseService(ctx, u, time.Unix(r.Since, 0)) })
}

// Close stops supervising. The services keep running.
func (s *Supervisor) Close() {
	s.cancel()
	s.running.Wait()
}

// Start starts a service, replacing any with the same id. A failed start is not retried automatically. If the
// new executable is missing, a running service is not stopped.
func (s *Supervisor) Start(id, spec, trigger string, p Program, fallback *Fallback) error {
	if err := p.checkExecutable(); err != nil && s.Status()[id].Running {
		return err
	}
	record := serviceRecord{ID: id, Spec: spec, Trigger: trigger, Program: p, Fallback: fallback}
	s.inheritCrashes(&record)
	s.Stop(id)
	return s.startService(record)
}

// inheritCrashes counts a start as a restart if the same service has crashed and is waiting for one.
func (s *Supervisor) inheritCrashes(record *serviceRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u := s.units[record.ID]; u != nil && u.record.Spec == record.Spec && u.stop != nil && u.proc == nil && !u.record.Ended {
		record.Restarts, record.LastExit = u.record.Restarts+1, u.record.LastExit
	}
}

func (s *Supervisor) startService(record serviceRecord) error {
	u := &supervisedService{record: record}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.units[record.ID]; old != nil {
		u.record.LogStart, u.record.Since = old.record.LogStart, old.record.Since
	}
	s.units[record.ID] = u
	if err := s.launchService(u); err != nil {
		u.err = err
		return errors.Join(err, s.saveServiceRecord(u))
	}
	ctx, cancel := context.WithCancel(s.ctx)
	u.stop, u.stopped = cancel, make(chan struct{})
	s.running.Go(func() { s.superviseService(ctx, u, time.Now()) })
	return nil
}

// launchService creates the process, saves its pid to disk, and only then lets it execute the program. A host
// that is killed midway therefore never leaves an untracked service running. The caller holds s.mu.
func (s *Supervisor) launchService(u *supervisedService) error {
	proc, err := startPausedProcess(u.record.Program, formatServiceLabel(u.record.ID, u.record.Spec, s.config.State), s.logFile(u.record.ID))
	if err != nil {
		return err
	}
	s.startNewLogRun(&u.record)
	callHookIfSet(s.config.Held)
	u.record.ProcessID, u.record.Boot = proc.ProcessID, bootID()
	u.record.Since, u.record.Ended = time.Now().Unix(), false
	if err := s.saveServiceRecord(u); err != nil {
		proc.launcher.close()
		<-proc.exit
		u.record.Pid = 0
		return fmt.Errorf("save the service's state file: %w", err)
	}
	callHookIfSet(s.config.Recorded)
	s.registerWithSystemd(u.record)
	if err := proc.launcher.execProgram(); err != nil {
		<-proc.exit
		u.record.Pid = 0
		return err
	}
	u.proc, u.err = proc, nil
	return nil
}

func callHookIfSet(hook func()) {
	if hook != nil {
		hook()
	}
}

// registerWithSystemd moves the service into its own scope unit if systemd is available. A failure is only
// logged.
func (s *Supervisor) registerWithSystemd(r serviceRecord) {
	if !systemd.Runs() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
	defer cancel()
	signal, timeout := r.Program.stopSignalAndTimeout()
	scope := systemd.Scope{Name: serviceFileName(r.ID), Pid: r.Pid, Host: systemd.Unit(s.config.Root), Signal: signal, Patience: timeout}
	if err := scope.Begin(ctx); err != nil {
		s.config.Log.Warn("failed to create a systemd scope for the service", "resource", r.ID, "error", err)
	}
}

// Proved must be called once a service has passed its health check. It discards the service's previous
// version, which was kept for rollback, and stops the processes that [Supervisor.HandOver] left running.
func (s *Supervisor) Proved(id string) error {
	s.stopPredecessors(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.units[id]
	if u == nil || (u.record.Fallback == nil && u.record.Predecessors == nil) {
		return nil
	}
	u.record.Fallback, u.record.Predecessors = nil, nil
	return s.saveServiceRecord(u)
}

func (s *Supervisor) saveServiceRecord(u *supervisedService) error {
	return files.WriteJSON(filepath.Join(s.records, serviceFileName(u.record.ID)+".json"), u.record)
}

func serviceFileName(id string) string { return strings.ReplaceAll(id, "/", ".") }

// superviseService restarts a service according to its restart policy, until ctx is done.
func (s *Supervisor) superviseService(ctx context.Context, u *supervisedService, started time.Time) {
	defer close(u.stopped)
	delay := s.waits.FirstRestart
	for {
		s.mu.Lock()
		proc := u.proc
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case code := <-proc.exit:
			if !s.recordExitAndDecideRestart(u, code) {
				s.config.Changed()
				return
			}
		}
		s.config.Changed()
		if time.Since(started) >= s.waits.StableAfter {
			delay = s.waits.FirstRestart
		}
		for retry := true; retry; {
			if !backoff.Sleep(ctx, delay) {
				return
			}
			delay = min(2*delay, s.waits.MaxRestart)
			started = time.Now()
			s.mu.Lock()
			u.recordRestart(started)
			err := s.launchService(u)
			u.err = err
			retry = err != nil
			s.mu.Unlock()
			if err != nil {
				s.config.Log.Warn("failed to restart service", "resource", u.record.ID, "error", err)
			}
			s.config.Changed()
		}
	}
}

// recordExitAndDecideRestart records a service's exit and reports whether to restart it.
func (s *Supervisor) recordExitAndDecideRestart(u *supervisedService, code int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.proc, u.record.Pid = nil, 0
	u.record.Since = time.Now().Unix()
	if code != unknownExitCode {
		u.record.LastExit = &code
	}
	policy, known := u.record.Program.Restart, u.record.Program.Exec != ""
	u.record.Ended = policy == "no" || (policy == "on-failure" && code == 0)
	if err := s.saveServiceRecord(u); err != nil {
		s.config.Log.Warn("failed to record service exit", "resource", u.record.ID, "error", err)
	}
	return !u.record.Ended && known
}

// Stop terminates a service's process group and waits for the service to exit. The supervisor keeps the
// service's saved state until [Supervisor.Remove] is called.
func (s *Supervisor) Stop(id string) {
	s.stopPredecessors(id)
	u := s.stopSupervising(id)
	if u == nil {
		return
	}
	s.mu.Lock()
	proc := u.proc
	signal, timeout := u.record.Program.stopSignalAndTimeout()
	s.mu.Unlock()
	if proc != nil {
		terminateProcess(proc, signal, timeout)
	}
	s.mu.Lock()
	u.proc, u.record.Pid, u.stop = nil, 0, nil
	s.mu.Unlock()
}

// stopSupervising keeps a service from being restarted. It returns the service, or nil if there is none.
func (s *Supervisor) stopSupervising(id string) *supervisedService {
	s.mu.Lock()
	u := s.units[id]
	s.mu.Unlock()
	if u != nil && u.stop != nil {
		u.stop()
		<-u.stopped
	}
	return u
}

// stopSignalAndTimeout returns the signal that stops the program and the time to wait before killing it. The
// SIG prefix is optional, and an unknown name means SIGTERM.
func (p Program) stopSignalAndTimeout() (signal syscall.Signal, timeout time.Duration) {
	if signal = unix.SignalNum("SIG" + strings.TrimPrefix(p.StopSignal, "SIG")); signal == 0 {
		signal = syscall.SIGTERM
	}
	return signal, time.Duration(cmp.Or(p.StopTimeout, 10)) * time.Second
}

// terminateProcess sends signal, then SIGKILL after timeout. It polls /proc for the exit, because the
// goroutine that watched the process has already stopped.
func terminateProcess(p *process, signal syscall.Signal, timeout time.Duration) {
	waitForExit := func(within time.Duration) bool {
		deadline := time.Now().Add(within)
		for {
			if !p.Alive() {
				return true
			}
			if time.Now().After(deadline) {
				return false
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	p.signalGroup(signal)
	if !waitForExit(timeout) {
		p.signalGroup(syscall.SIGKILL)
		waitForExit(timeout)
	}
	// Kill any children left in the process group.
	_ = syscall.Kill(-p.Pid, syscall.SIGKILL)
}

// Remove stops a service and deletes its record. Its log is kept.
func (s *Supervisor) Remove(id string) error {
	s.Stop(id)
	s.mu.Lock()
	delete(s.units, id)
	s.mu.Unlock()
	err := os.Remove(filepath.Join(s.records, serviceFileName(id)+".json"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove state file for service %s: %w", id, err)
	}
	return nil
}

// Status returns the status of every service, by id.
func (s *Supervisor) Status() map[string]Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]Status{}
	for id, u := range s.units {
		all[id] = Status{
			Spec: u.record.Spec, Trigger: u.record.Trigger, Program: u.record.Program,
			Running: u.proc != nil, Ended: u.record.Ended, Looping: Looping(u.restartTimes), Err: u.err,
			Restarts: u.record.Restarts, LastExit: u.record.LastExit,
			Since: time.Unix(u.record.Since, 0), Pid: u.record.Pid, Fallback: u.record.Fallback, HandingOver: u.record.handingOver(),
		}
	}
	return all
}

// Looping reports whether the given restart times amount to an ongoing crash loop.
func Looping(restarts []time.Time) bool {
	if len(restarts) < LoopRestarts {
		return false
	}
	return time.Since(restarts[len(restarts)-LoopRestarts]) < LoopWindow
}
