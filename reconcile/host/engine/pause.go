package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	// pauserName is argv[0] of the process that pauses containers. The host's own program runs as that process.
	pauserName = "mesh-pauser"
	// exitPauseExpired is the pauser's exit code if it has resumed the containers because of the limit.
	exitPauseExpired = 3
	// pauseCallTimeout bounds the pauser's attempts to pause or resume one container.
	pauseCallTimeout = 30 * time.Second
	maxPauseAttempts = 10
	// lateEventTimeout bounds the wait for Docker to process the runtime's events of a pause or a run that has ended.
	lateEventTimeout = 2 * time.Second
)

func init() {
	if len(os.Args) < 3 || os.Args[0] != pauserName {
		return
	}
	switch expired, err := runPauser(os.Args[1], os.Args[2], os.Args[3:]); {
	case err != nil:
		fmt.Fprint(os.Stderr, err)
		os.Exit(1)
	case expired:
		os.Exit(exitPauseExpired)
	}
	os.Exit(0)
}

// runPauser pauses containers and prints a line. It resumes them after limit, or when its input closes, as it does if the host dies.
func runPauser(address, limit string, ids []string) (expired bool, err error) {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	duration, err := time.ParseDuration(limit)
	if err != nil {
		return false, err
	}
	e, err := Open(address)
	if err != nil {
		return false, err
	}
	deadline := time.Now().Add(duration)
	defer func() { err = errors.Join(err, e.resumeAll(ids)) }()
	for _, id := range ids {
		if err := e.pauseContainer(id, deadline); err != nil {
			return false, err
		}
	}
	fmt.Println()
	released := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(released)
	}()
	select {
	case <-released:
		return false, nil
	case <-time.After(time.Until(deadline)):
		return true, nil
	}
}

// pauseContainer starts no attempt after the deadline, since other containers may be paused already. Several attempts can be needed
// because runc gives up if a process does not freeze quickly, as when it waits for a busy disk.
func (e *Engine) pauseContainer(id string, deadline time.Time) error {
	ctx, cancel := context.WithTimeout(context.Background(), pauseCallTimeout)
	defer cancel()
	policy := backoff.Policy{Delay: conflictRetryDelay, Attempts: maxPauseAttempts, Retryable: func(err error) bool {
		return cerrdefs.IsInternal(err) && time.Until(deadline) > conflictRetryDelay
	}}
	return wrapEngineError("pause container", id, backoff.Retry(ctx, policy, func() error {
		_, err := e.cli.ContainerPause(ctx, id, client.ContainerPauseOptions{})
		return err
	}))
}

func (e *Engine) resumeAll(ids []string) (err error) {
	for _, id := range ids {
		ctx, cancel := context.WithTimeout(context.Background(), pauseCallTimeout)
		policy := backoff.Policy{Delay: conflictRetryDelay, Timeout: pauseCallTimeout}
		err = errors.Join(err, backoff.Retry(ctx, policy, func() error { return e.resume(ctx, id) }))
		cancel()
	}
	return err
}

// resume succeeds if the container is not paused afterwards.
func (e *Engine) resume(ctx context.Context, id string) error {
	_, err := e.cli.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
	if err == nil {
		return nil
	}
	if c, inspectErr := e.inspect(ctx, id); errors.Is(inspectErr, ErrNotFound) || (inspectErr == nil && !c.paused()) {
		return nil
	}
	return wrapEngineError("resume container", id, err)
}

func (c Container) paused() bool { return c.Status == "paused" }

// pause is one call of [Engine.WhilePaused].
type pause struct {
	ids   []string
	ended context.Context
}

// pauseLog records the pauses in progress, and those that have just ended.
type pauseLog struct {
	mu     sync.Mutex
	recent []*pause
	begun  int
}

// begin records a pause until the caller calls end.
func (l *pauseLog) begin(ids []string) (end func()) {
	ended, cancel := context.WithCancel(context.Background())
	p := &pause{ids, ended}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent, p)
	l.begun++
	return func() {
		cancel()
		time.AfterFunc(pauseCallTimeout, func() { // an inspection that began during the pause may still need it
			l.mu.Lock()
			defer l.mu.Unlock()
			l.recent = slices.DeleteFunc(l.recent, func(other *pause) bool { return other == p })
		})
	}
}

// read returns the recent pauses, and how many have ever begun.
func (l *pauseLog) read() (recent []*pause, begun int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.recent), l.begun
}

// WhilePaused calls do while the containers are paused. A separate process resumes them after limit at the latest, even if the
// caller is killed or hangs. The error is then [context.DeadlineExceeded]. Calls that overlap must name different containers.
//
// [Engine.Inspect] waits for the end of the pause, so that no caller takes the containers for failed.
func (e *Engine) WhilePaused(ctx context.Context, ids []string, limit time.Duration, do func(context.Context) error) error {
	defer e.pauses.begin(ids)()
	var stderr bytes.Buffer
	pauser := exec.Command("/proc/self/exe", append([]string{e.cli.DaemonHost(), limit.String()}, ids...)...)
	pauser.Args[0], pauser.Stderr, pauser.SysProcAttr = pauserName, &stderr, &syscall.SysProcAttr{Setsid: true}
	hold, inErr := pauser.StdinPipe()
	paused, outErr := pauser.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := pauser.Start(); err != nil {
		return fmt.Errorf("start the process that pauses containers: %w", err)
	}
	_, err := paused.Read(make([]byte, 1))
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		err = do(ctx)
	}
	hold.Close()
	switch exit := pauser.Wait(); {
	case exit == nil:
		return err
	case pauser.ProcessState.ExitCode() == exitPauseExpired:
		return context.DeadlineExceeded
	default:
		return errors.Join(fmt.Errorf("%s: %s", pauserName, cmp.Or(stderr.String(), exit.Error())), e.resumeAll(ids))
	}
}

// awaitResume reports whether a recent pause includes the container, once that pause has ended or ctx is done.
func (e *Engine) awaitResume(ctx context.Context, id string) (found bool) {
	recent, _ := e.pauses.read()
	for _, p := range recent {
		if slices.Contains(p.ids, id) {
			p.wait(ctx)
			found = true
		}
	}
	return found
}

// inspectResumed inspects a container whose pause has ended. Docker processes the runtime's events asynchronously, so after a short
// pause it can report the container as paused once more.
func (e *Engine) inspectResumed(ctx context.Context, id string) (Container, error) {
	for deadline := time.Now().Add(lateEventTimeout); ; time.Sleep(conflictRetryDelay) {
		c, err := e.inspect(ctx, id)
		if err != nil {
			return Container{}, err
		}
		if !c.paused() || time.Now().After(deadline) {
			return c, nil
		}
	}
}

func (p *pause) wait(ctx context.Context) {
	select {
	case <-p.ended.Done():
	case <-ctx.Done():
	}
}

// RetryAfterPause calls check again if it has failed during [Engine.WhilePaused]. Any pause counts, because a check can depend on
// another container.
func (e *Engine) RetryAfterPause(ctx context.Context, check func() error) error {
	for {
		recent, before := e.pauses.read()
		wasPaused := slices.ContainsFunc(recent, func(p *pause) bool { return p.ended.Err() == nil })
		err := check()
		recent, after := e.pauses.read()
		if overlapped := wasPaused || after != before; err == nil || !overlapped || ctx.Err() != nil {
			return err
		}
		for _, p := range recent {
			p.wait(ctx)
		}
	}
}
