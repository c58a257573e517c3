//go:build linux

// Package vm is the program mesh-vm. It runs QEMU in the container of a virtual machine. Package internal/protocol/vm has the design.
package vm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// Files in the run directory. QEMU serves one client on each socket, so the supervisor and a backup each have their own.
const (
	consoleSocket   = "console.sock"
	controlSocket   = "control.sock"
	backupSocket    = "backup.sock"
	seedDir         = "seed"
	agentPortSocket = "agent.sock"
	cloudInitFile   = "cloud-init.json"
)

// machine locates one virtual machine. Only tests use other values than those in Main.
type machine struct {
	dataDir, runDir string
	userData        string
	sshAddress      string
	agentSocket     string
	stdout, stderr  io.Writer
}

// Main runs the program, and exits if it fails.
func Main() {
	m := machine{
		dataDir: vm.DataDir, runDir: vm.RunDir, userData: vm.UserData, sshAddress: fmt.Sprint("127.0.0.1:", vm.SSHPort),
		agentSocket: vm.AgentSocket, stdout: os.Stdout, stderr: os.Stderr,
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	err := m.dispatch(ctx, os.Args[1:])
	stop()
	if code, ok := errors.AsType[exitCode](err); ok {
		os.Exit(int(code))
	}
	if err != nil {
		m.logf("%v", err)
		os.Exit(1)
	}
}

func (m machine) dispatch(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == vm.CommandRun {
		var config vm.Config
		if err := json.Unmarshal([]byte(args[1]), &config); err != nil {
			return fmt.Errorf("decode the VM's configuration: %w", err)
		}
		return m.run(ctx, config, sshAccess{os.Getenv(vm.EnvAuthority), os.Getenv(vm.EnvPrincipal)})
	}
	if len(args) > 0 && args[0] == vm.CommandCheck {
		return m.check(ctx, args[1:])
	}
	if len(args) > 2 && args[0] == vm.CommandExec {
		return m.execInGuest(ctx, args[1], args[2:])
	}
	if len(args) == 3 && args[0] == commandAgent {
		return runAgent(ctx, args[1], args[2])
	}
	commands := map[string]func(context.Context) error{
		vm.CommandWait: m.waitBooted, vm.CommandCopyDisk: m.copyDisk,
		vm.CommandCloudInit: func(ctx context.Context) error { return m.awaitCloudInit(ctx, cloudInitPollTime) },
		vm.CommandConsole:   func(ctx context.Context) error { return m.attachConsole(ctx, os.Stdin) },
	}
	if len(args) != 1 || commands[args[0]] == nil {
		return errors.New("usage: mesh-vm run CONFIG | check [PORT…] | wait | cloud-init | exec DIR COMMAND… | console | copy-disk | agent PORT SEED")
	}
	return commands[args[0]](ctx)
}

func (m machine) dataPath(name string) string { return filepath.Join(m.dataDir, name) }
func (m machine) runPath(name string) string  { return filepath.Join(m.runDir, name) }

func (m machine) logf(format string, args ...any) {
	fmt.Fprintf(m.stderr, "mesh-vm: "+format+"\n", args...)
}
