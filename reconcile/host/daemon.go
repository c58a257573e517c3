package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/services"
)

// pidFile identifies the process of the running host.
const pidFile = "host.pid"

// Running returns the pid of the host that uses the layout's state directory, or 0 if none is running.
func Running(layout Layout) int {
	var r services.ProcessID
	if files.ReadJSON(layout.statePath(pidFile), &r) != nil || !r.Alive() {
		return 0
	}
	return r.Pid
}

// RecordProcess writes the pid file, so that [StopRunning] can find this process. The returned function
// removes the file.
func (h *Host) RecordProcess() (remove func(), err error) {
	self, err := services.Identify(os.Getpid())
	if err != nil {
		return nil, err
	}
	name := h.layout.statePath(pidFile)
	if err := files.WriteJSON(name, self); err != nil {
		return nil, err
	}
	return func() { _ = os.Remove(name) }, nil
}

// StopRunning stops the mesh-host process that uses the state directory in layout. The node's containers and
// services keep running. It returns the pid of the stopped process, or 0 if none was running.
func StopRunning(ctx context.Context, layout Layout) (int, error) {
	var r services.ProcessID
	err := files.ReadJSON(layout.statePath(pidFile), &r)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if !r.Alive() {
		return 0, os.Remove(layout.statePath(pidFile))
	}
	if err := syscall.Kill(r.Pid, syscall.SIGTERM); err != nil {
		return 0, fmt.Errorf("send SIGTERM to mesh-host (pid %d): %w", r.Pid, err)
	}
	for r.Alive() {
		select {
		case <-ctx.Done():
			if err := syscall.Kill(r.Pid, syscall.SIGKILL); err != nil && r.Alive() {
				return 0, fmt.Errorf("send SIGKILL to mesh-host (pid %d): %w", r.Pid, err)
			}
			return r.Pid, nil
		case <-time.After(20 * time.Millisecond):
		}
	}
	return r.Pid, nil
}

// WaitRunning waits until a host responds on the control socket in the layout's state directory.
func WaitRunning(ctx context.Context, layout Layout) error {
	for {
		var report map[string]any
		err := CallControlSocket(ctx, layout, "GET", "/status", nil, &report)
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// LogFile returns the path of the log that the host writes when it runs in the background.
func (l Layout) LogFile() string { return l.statePath("host.log") }

// ConfigFile returns the default path of the host's configuration.
func (l Layout) ConfigFile() string { return l.statePath("config.json") }
