package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/output"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/registry"
)

// nonexistentDigest matches no blob. The installer requests it only to check that a registry responds.
const nonexistentDigest = "sha256:0000000000000000000000000000000000000000000000000000000000000000"

// registryProcess is a temporary registry that the installer runs as a child process until the permanent
// registry starts. Both use the same data directory or bucket, so nothing has to be copied between them.
type registryProcess struct {
	stop    func()
	exited  chan struct{}
	exitErr error // valid once exited is closed
}

func (f *Foundation) bootstrapRegistryURL() string {
	return fmt.Sprintf("https://%s:%d", f.Address, f.Ports.Registry)
}

// StartBootstrapRegistry starts the installer's temporary registry, waits until it responds, and makes it the
// registry that the installer publishes to.
func (f *Foundation) StartBootstrapRegistry(ctx context.Context) error {
	f.publishURL = f.bootstrapRegistryURL()
	command, err := f.registryCommand()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(f.Layout.Path("genesis", "registry.log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	processCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	child := &registryProcess{stop: stop, exited: make(chan struct{})}
	go func() {
		defer close(child.exited)
		defer log.Close()
		// Linux kills the registry process (Pdeathsig) when the OS thread that started it exits. Locking this
		// goroutine to its thread keeps the thread alive while the registry runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		process := exec.CommandContext(processCtx, command.Exec, command.Args...)
		process.Dir, process.Stderr = command.Dir, log
		process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
		process.Cancel = func() error { return process.Process.Signal(syscall.SIGTERM) }
		process.WaitDelay = 10 * time.Second
		child.exitErr = process.Run()
	}()
	f.bootstrapRegistry = child
	waitCtx, cancel := context.WithTimeoutCause(ctx, ReadyTimeout, fmt.Errorf("registry did not respond within %s", ReadyTimeout))
	defer cancel()
	go func() {
		select {
		case <-child.exited:
			cancel()
		case <-waitCtx.Done():
		}
	}()
	if err = f.waitForRegistry(waitCtx); err != nil {
		select {
		case <-child.exited:
			text, _ := os.ReadFile(log.Name())
			err = fmt.Errorf("mesh-registry process exited: %w: %s", child.exitErr, output.Tail(text))
		default:
		}
	}
	if err != nil {
		f.StopBootstrapRegistry()
		return fmt.Errorf("start temporary bootstrap registry: %w", err)
	}
	return nil
}

// StopBootstrapRegistry stops the bootstrap registry and waits for it to exit, which frees its port.
func (f *Foundation) StopBootstrapRegistry() {
	if f.bootstrapRegistry == nil {
		return
	}
	f.bootstrapRegistry.stop()
	<-f.bootstrapRegistry.exited
	f.bootstrapRegistry = nil
}

// RegistryClient returns a client with full access to the registry that the installer publishes to.
func (f *Foundation) RegistryClient() (*registry.Client, error) {
	if f.publishURL == "" {
		return nil, errors.New("the registry has not been started yet")
	}
	fingerprint, err := f.Fingerprint(keys.RegistryServer)
	if err != nil {
		return nil, err
	}
	return f.NewRegistryClient(f.publishURL, fingerprint)
}

// waitForRegistry blocks until the registry responds.
func (f *Foundation) waitForRegistry(ctx context.Context) error {
	client, err := f.RegistryClient()
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = retry.Do(ctx, func() (bool, error) {
		_, err := client.HasBlob(ctx, "modules/none", nonexistentDigest)
		if registry.NotFound(err) {
			err = nil
		}
		return true, err
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return err
}

// NewRegistryClient returns a client with full access to one of the mesh's registries.
func (f *Foundation) NewRegistryClient(url, fingerprint string) (*registry.Client, error) {
	return registry.NewClient(registry.Config{URL: url, Fingerprint: fingerprint, Token: f.signRegistryToken("pull", "push", "delete")})
}

func (f *Foundation) signRegistryToken(actions ...string) string {
	return registry.SignToken(f.Keys.Registry, registry.Claims{
		Subject: "genesis", IssuedAt: time.Now(), Access: []registry.Access{{Repository: "*", Actions: actions}},
	})
}

// registryCommand returns the command that runs mesh-registry outside a container, either temporarily during
// installation or as the permanent registry service.
func (f *Foundation) registryCommand() (foundation.Command, error) {
	l := f.Layout
	if _, _, err := f.Keys.EnsureCertificate("registry", f.ListenIPs()...); err != nil {
		return foundation.Command{}, err
	}
	public, err := keys.PublicPEM(f.Keys.Registry)
	if err != nil {
		return foundation.Command{}, err
	}
	if err := fsutil.WriteFile(l.KeyFile("registry-public.pem"), public, 0o600); err != nil {
		return foundation.Command{}, err
	}
	args := []string{
		"--dir", f.RegistryDirectory(), "--certificate", l.KeyFile("registry.pem"), "--key", l.KeyFile("registry-key.pem"),
		"--token-key", l.KeyFile("registry-public.pem"),
	}
	if f.External.HasS3() {
		file := filepath.Join(l.TempDir(), "s3.json")
		if err := fsutil.WriteJSON(file, f.External.S3); err != nil {
			return foundation.Command{}, err
		}
		args = append(args, "--s3-credential", file)
	}
	for _, address := range f.listenAddresses(f.Ports.Registry) {
		args = append(args, "--listen", address)
	}
	return foundation.Command{Exec: l.ProgramFile("mesh-registry"), Args: args, Dir: l.Dir}, nil
}

// RegistryDirectory returns the directory in which the registry stores its content, unless it uses S3.
func (f *Foundation) RegistryDirectory() string {
	if f.Containers {
		return f.Layout.NodePath("/var/lib/mesh/registry") // the registry module's data directory
	}
	return f.Layout.Path("registry")
}

// PublishURL returns the URL of the registry that the installer publishes to.
func (f *Foundation) PublishURL() string { return f.publishURL }
