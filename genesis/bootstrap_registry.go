package genesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/registry"
)

// registryProcess is the bootstrap registry, a child process that runs until the foundation starts. It uses
// the data directory of the foundation's registry, so nothing has to be copied afterwards.
type registryProcess struct {
	stop    func()
	exited  chan struct{}
	exitErr error // valid once exited is closed
}

// ensureRegistry provides the registry that all later phases need: the foundation's if the host already has a
// declaration, and otherwise the bootstrap registry.
func (in *Installer) ensureRegistry(ctx context.Context) (string, error) {
	if exists(in.hostLayout().ConfigFile()) {
		hasDeclaration, err := in.startHost(ctx)
		if err != nil {
			return "", err
		}
		if hasDeclaration {
			if err := in.awaitFoundation(ctx); err != nil {
				return "", err
			}
			return "using the foundation's registry at " + in.publishURL, nil
		}
	}
	in.publishURL = in.bootstrapRegistryURL()
	if err := in.startBootstrapRegistry(ctx); err != nil {
		return "", err
	}
	return "temporary registry at " + in.publishURL, nil
}

func (in *Installer) bootstrapRegistryURL() string {
	return fmt.Sprintf("https://%s:%d", in.Address, in.ports.Registry)
}

func (in *Installer) startBootstrapRegistry(ctx context.Context) error {
	command, err := in.registryCommand()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(in.layout().path("genesis", "registry.log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	processCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	child := &registryProcess{stop: stop, exited: make(chan struct{})}
	go func() {
		defer close(child.exited)
		defer log.Close()
		// Pdeathsig fires when the starting thread exits, so keep that thread alive.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		process := exec.CommandContext(processCtx, command.Exec, command.Args...)
		process.Dir, process.Stderr = command.Dir, log
		process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
		process.Cancel = func() error { return process.Process.Signal(syscall.SIGTERM) }
		process.WaitDelay = 10 * time.Second
		child.exitErr = process.Run()
	}()
	in.bootstrapRegistry = child
	waitCtx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("registry did not respond within %s", readyTimeout))
	defer cancel()
	go func() {
		select {
		case <-child.exited:
			cancel()
		case <-waitCtx.Done():
		}
	}()
	if err = in.waitRegistry(waitCtx); err != nil {
		select {
		case <-child.exited:
			text, _ := os.ReadFile(log.Name())
			err = fmt.Errorf("process exited: %w: %s", child.exitErr, outputTail(text))
		default:
		}
	}
	if err != nil {
		in.stopBootstrapRegistry()
		return fmt.Errorf("start the registry: %w", err)
	}
	return nil
}

// stopBootstrapRegistry stops the bootstrap registry and waits for it to exit, which frees its port.
func (in *Installer) stopBootstrapRegistry() {
	if in.bootstrapRegistry == nil {
		return
	}
	in.bootstrapRegistry.stop()
	<-in.bootstrapRegistry.exited
	in.bootstrapRegistry = nil
}

// registryClient returns a client with full access to the registry that the installer publishes to.
func (in *Installer) registryClient() (*registry.Client, error) {
	if in.publishURL == "" {
		return nil, errors.New("the registry has not been started yet")
	}
	fingerprint, err := in.fingerprint(registryServer)
	if err != nil {
		return nil, err
	}
	return in.newRegistryClient(in.publishURL, fingerprint)
}

// waitRegistry blocks until the registry responds.
func (in *Installer) waitRegistry(ctx context.Context) error {
	client, err := in.registryClient()
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = retry(ctx, func() (bool, error) {
		_, err := client.HasBlob(ctx, "modules/none", emptyDigest)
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
