package buildertest

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func engineResponds(ctx context.Context, host string) bool {
	e, err := engine.Open(host, "test")
	if err != nil {
		return false
	}
	defer e.Close()
	return e.Ping(ctx) == nil
}

// PrivateEngine starts a dedicated Docker daemon for the test and returns its address. The daemon's
// "--bridge none" flag would delete the machine's existing Docker bridge, so the daemon gets its own network
// namespace.
func PrivateEngine(t testing.TB) string {
	t.Helper()
	testenv.RequirePrivileges(t)
	dockerd, err := exec.LookPath("dockerd")
	if err != nil {
		t.Skip("a private container engine requires dockerd")
	}
	// Avoid t.TempDir, whose paths can be too long for a Unix socket.
	dir, err := os.MkdirTemp("", "eng")
	if err != nil {
		t.Fatal(err)
	}
	host := "unix://" + filepath.Join(dir, "s")
	cmd := exec.Command(dockerd, "--data-root", filepath.Join(dir, "data"), "--exec-root", filepath.Join(dir, "exec"),
		"--pidfile", filepath.Join(dir, "pid"), "--host", host, "--bridge", "none", "--iptables=false", "--ip-masq=false")
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Cloneflags: syscall.CLONE_NEWNET}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { defer close(exited); _ = cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // lets dockerd stop its containerd
		select {
		case <-exited:
		case <-time.After(20 * time.Second):
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			<-exited
		}
		if err := testenv.RemoveMounted(dir); err != nil {
			t.Errorf("remove the container engine's directory: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for !engineResponds(ctx, host) {
		select {
		case <-exited:
			t.Skipf("cannot start a container engine: %s", log.String())
		case <-ctx.Done():
			t.Fatal("timed out waiting for the container engine")
		case <-ticker.C:
		}
	}
	return host
}
