package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	// reapTimeout is how long a process gets to reap its next killed child. Each takes many steps under ptrace.
	reapTimeout      = 2 * time.Second
	killPollInterval = 200 * time.Microsecond
)

// killTree kills an exec's process and its descendants, and reports whether it could signal the process.
//
// The children of a process that dies go to the container's PID 1, even if they are already dead. That is often the
// application, and PostgreSQL takes a killed child for a crashed backend. So children are killed first, and each parent
// is resumed to reap them. It must not start its next command, so it runs under ptrace, one system call at a time,
// and is killed at the call that reaps the last child. A child that it forks meanwhile is killed before its first instruction.
//
// A parent that cannot be traced, or makes no progress within reapTimeout, is killed all the same.
func killTree(ctx context.Context, pid int) bool {
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid)); err != nil { // the kernel lacks CONFIG_PROC_CHILDREN
		group := unix.Kill(-pid, unix.SIGKILL)
		return unix.Kill(pid, unix.SIGKILL) == nil || group == nil
	}
	if unix.Kill(pid, unix.SIGSTOP) != nil {
		return false
	}
	done := make(chan struct{})
	go func() { // a process in uninterruptible sleep can delay this without limit
		defer close(done)
		runtime.LockOSThread() // a tracer is a thread
		defer runtime.UnlockOSThread()
		root, _ := readProcessStat(pid)
		tree := processTree{group: root.group, session: root.session}
		tree.stop(ctx, pid) // stop all before killing any, or the rest of a pipeline would see the end of its input
		tree.kill(ctx, pid)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return true
}

// processTree identifies the descendants of an exec's process, by that process's group and session.
type processTree struct{ group, session int }

// children returns the children of pid, except those that were detached with setsid or as a job with nohup.
func (t processTree) children(pid int) (children []int) {
	for _, thread := range listThreads(pid) {
		list, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, thread)) // the thread may have exited
		for field := range strings.FieldsSeq(string(list)) {
			child, _ := strconv.Atoi(field)
			stat, found := readProcessStat(child)
			nohupJob := stat.group != t.group && stat.ignoresHangup
			if found && stat.session == t.session && !nohupJob {
				children = append(children, child)
			}
		}
	}
	return children
}

// stop stops a process and its descendants. It waits for the signal to take effect, because a fork that has begun completes first.
func (t processTree) stop(ctx context.Context, pid int) {
	_ = unix.Kill(pid, unix.SIGSTOP) // the process may have exited
	for stat, _ := readProcessStat(pid); stat.running && backoff.Sleep(ctx, killPollInterval); {
		stat, _ = readProcessStat(pid)
	}
	for _, child := range t.children(pid) {
		t.stop(ctx, child)
	}
}

// kill kills a stopped process after its descendants, and waits until its parent can reap it.
func (t processTree) kill(ctx context.Context, pid int) {
	var traced []int
	if t.killChildren(ctx, pid) > 0 {
		traced = slices.DeleteFunc(listThreads(pid), func(thread int) bool { return unix.PtraceSeize(thread) != nil })
		t.stepUntilReaped(ctx, pid, traced)
	}
	_ = unix.Kill(pid, unix.SIGKILL)
	// The parent can reap a traced process only after the tracer has. The main thread is reported last.
	for _, thread := range traced {
		if thread != pid {
			awaitTraceeExit(thread)
		}
	}
	if slices.Contains(traced, pid) {
		awaitTraceeExit(pid)
	}
	for isAlive(pid) {
		if !backoff.Sleep(ctx, killPollInterval) {
			return
		}
	}
}

// killChildren kills the children of pid that are alive, and returns how many it has to reap.
func (t processTree) killChildren(ctx context.Context, pid int) int {
	children := t.children(pid)
	for _, child := range children {
		if isAlive(child) {
			t.stop(ctx, child)
			t.kill(ctx, child)
		}
	}
	return len(children)
}

// stepUntilReaped resumes the traced threads of pid from one system call to the next while it has children.
func (t processTree) stepUntilReaped(ctx context.Context, pid int, threads []int) {
	threads = slices.Clone(threads)
	remaining, lastChange := 0, time.Now()
	for len(threads) > 0 && ctx.Err() == nil && time.Since(lastChange) < reapTimeout {
		threads = append(threads[1:], threads[0]) // a busy thread must not starve the others
		thread, signal := nextStoppedThread(threads)
		children := t.killChildren(ctx, pid)            // it may have started another
		if children == 0 && len(t.children(pid)) == 0 { // the kernel's list can skip a child while another is being reaped
			return
		}
		if children != remaining {
			remaining, lastChange = children, time.Now()
		}
		if thread == 0 {
			backoff.Sleep(ctx, killPollInterval)
		} else {
			_ = unix.PtraceSetOptions(thread, unix.PTRACE_O_TRACEFORK|unix.PTRACE_O_TRACEVFORK) // the thread may have been killed
			_ = unix.PtraceSyscall(thread, signal)
		}
	}
}

// nextStoppedThread returns a thread that waits for its tracer, or 0, and the signal to resume it with. Only SIGCHLD is
// passed on, because another signal could end the process before it has reaped.
func nextStoppedThread(threads []int) (thread, signal int) {
	for _, thread := range threads {
		var status unix.WaitStatus
		if found, _ := unix.Wait4(thread, &status, unix.WALL|unix.WNOHANG, nil); found != thread || !status.Stopped() {
			continue
		}
		if cause := status.TrapCause(); cause == unix.PTRACE_EVENT_FORK || cause == unix.PTRACE_EVENT_VFORK {
			killForkedChild(thread)
		}
		if status.StopSignal() == unix.SIGCHLD {
			return thread, int(unix.SIGCHLD)
		}
		return thread, 0
	}
	return 0, 0
}

// killForkedChild kills the child whose creation has stopped a thread. The child is traced too.
func killForkedChild(thread int) {
	if child, err := unix.PtraceGetEventMsg(thread); err == nil {
		_ = unix.Kill(int(child), unix.SIGKILL) // it may have been killed already
		awaitTraceeExit(int(child))
	}
}

func awaitTraceeExit(thread int) {
	for {
		var status unix.WaitStatus
		_, err := unix.Wait4(thread, &status, unix.WALL, nil)
		if again := errors.Is(err, unix.EINTR) || (err == nil && status.Stopped()); !again {
			return
		}
	}
}

func listThreads(pid int) (threads []int) {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // the process may have exited
	for _, entry := range entries {
		if thread, err := strconv.Atoi(entry.Name()); err == nil {
			threads = append(threads, thread)
		}
	}
	return threads
}

// isAlive reports whether a process exists and cannot be reaped yet.
func isAlive(pid int) bool {
	stat, found := readProcessStat(pid)
	return found && (!stat.zombie || stat.threads > 1)
}

type processStat struct {
	running, zombie, ignoresHangup  bool
	parent, group, session, threads int
}

func readProcessStat(pid int) (stat processStat, found bool) {
	const state, parent, group, session, threads, ignored = 0, 1, 2, 3, 17, 30 // counted from the field after the name; see proc_pid_stat(5)
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) <= ignored {
		return stat, false
	}
	number := func(field int) int {
		n, _ := strconv.Atoi(fields[field])
		return n
	}
	return processStat{
		running: fields[state] == "R", zombie: fields[state] == "Z", ignoresHangup: number(ignored)&(1<<(unix.SIGHUP-1)) != 0,
		parent: number(parent), group: number(group), session: number(session), threads: number(threads),
	}, true
}
