package buildkitd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const initName = "mesh-buildkit-init"

// Paths in the daemon's mount namespace.
const (
	sandboxDir = "/run/daemon"
	sandboxBin = "/run/bin"
	machineEtc = "/run/etc"
)

// runInit acts as the init process (PID 1) in buildkitd's namespaces: it sets up mounts and networking, then
// runs buildkitd. The working directory must be [Daemon.Dir].
func runInit(program string) error {
	if os.Getpid() != 1 {
		return errors.New(initName + " must run as PID 1 in a new PID namespace")
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	if err := setUpPrivateMounts(program); err != nil {
		return err
	}
	// buildkitd itself downloads the URLs in Dockerfile ADD instructions, so it gets the same filtered
	// network as a build step.
	if err := requestNetworkForNamespace("daemon", "/proc/self/ns/net"); err != nil {
		return err
	}
	daemon := exec.Command(sandboxBin+"/buildkitd", "--config", filepath.Join(sandboxDir, configFile))
	daemon.Stdout, daemon.Stderr = os.Stdout, os.Stderr
	if err := daemon.Start(); err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = daemon.Process.Signal(unix.SIGTERM) })
	if err := reapChildrenUntilExit(daemon.Process.Pid); ctx.Err() == nil {
		return err
	}
	return nil
}

// reapChildrenUntilExit collects orphaned processes until the daemon exits.
func reapChildrenUntilExit(daemonPID int) error {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		case pid == daemonPID && status.Signaled():
			return fmt.Errorf("buildkitd was terminated by signal %d", status.Signal())
		case pid == daemonPID:
			return fmt.Errorf("buildkitd exited with status %d", status.ExitStatus())
		}
	}
}

// setUpPrivateMounts gives buildkitd its own /run and /var/lib. runc, CNI and buildkitd write to fixed paths
// there, so sharing those directories would make two buildkitd instances collide and leave files on the
// machine.
func setUpPrivateMounts(program string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, m := range []mount{
		{target: "/", flags: unix.MS_REC | unix.MS_SLAVE},
		{source: "proc", target: "/proc", kind: "proc"},
		{source: "tmpfs", target: "/run", kind: "tmpfs"},
		{source: ".", target: sandboxDir, flags: unix.MS_BIND | unix.MS_REC},
		{source: program, target: sandboxBin + "/buildkitd", flags: unix.MS_BIND},
		{source: self, target: filepath.Join(sandboxBin, relayPlugin), flags: unix.MS_BIND},
		{source: self, target: filepath.Join(sandboxBin, loopbackPlugin), flags: unix.MS_BIND},
		{source: self, target: filepath.Join(sandboxBin, runtimeName), flags: unix.MS_BIND},
		{source: "tmpfs", target: "/var/lib", kind: "tmpfs"},
		{source: "/etc", target: machineEtc, flags: unix.MS_BIND | unix.MS_REC},
		{source: "tmpfs", target: "/etc", kind: "tmpfs"},
	} {
		if err := m.mountOnTarget(); err != nil {
			return fmt.Errorf("mount %s on %s: %w", m.source, m.target, err)
		}
	}
	return populateEtcWithSymlinks()
}

type mount struct {
	source, target, kind string
	flags                uintptr
}

func (m mount) mountOnTarget() error {
	if m.flags&unix.MS_BIND != 0 {
		if err := m.createMountPoint(); err != nil {
			return err
		}
	}
	return unix.Mount(m.source, m.target, m.kind, m.flags, "")
}

func (m mount) createMountPoint() error {
	info, err := os.Stat(m.source)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return os.MkdirAll(m.target, 0o700)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(m.target), 0o700), os.WriteFile(m.target, nil, 0o600))
}

// populateEtcWithSymlinks fills buildkitd's private /etc with links to the machine's /etc files, except
// resolv.conf. buildkitd needs its own resolv.conf, which sends DNS queries to the network relay.
// Bind-mounting only resolv.conf would not work, because the mount disappears when a DHCP client replaces the
// machine's file.
func populateEtcWithSymlinks() error {
	entries, err := os.ReadDir(machineEtc)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		target := filepath.Join(machineEtc, entry.Name())
		if link, err := os.Readlink(target); err == nil {
			target = link // copy a symlink instead of linking to it, so that a relative target still resolves from /etc
		}
		if entry.Name() == resolvFile {
			continue
		}
		if err := os.Symlink(target, filepath.Join("/etc", entry.Name())); err != nil {
			return err
		}
	}
	return os.Symlink(filepath.Join(sandboxDir, resolvFile), filepath.Join("/etc", resolvFile))
}
