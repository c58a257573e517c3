//go:build linux

package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh-vm/internal/vm/agent"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// commandAgent runs in the guest. The boot hook passes it the serial port and the directory of the seed disk.
const commandAgent = "agent"

// Files on the seed disk.
const (
	agentProgram = "mesh-vm"
	agentEnvFile = "mesh-env.json"
)

const (
	guestPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// consoleSettleTime lets the last messages of a boot pass, so that the report of a failure ends the log.
	consoleSettleTime = 2 * time.Second
	// cloudInitPollTime is how long [vm.CommandCloudInit] waits for a result.
	cloudInitPollTime = 5 * time.Second
	// exitExecFailed is the exit code of [vm.CommandExec] if there is no result from the guest, as with ssh.
	exitExecFailed = 255
)

// exitCode ends the program without a message.
type exitCode int

func (c exitCode) Error() string { return "exit code " + strconv.Itoa(int(c)) }

func runAgent(ctx context.Context, port, seed string) error {
	var config []string
	if err := errors.Join(files.ReadJSON(filepath.Join(seed, agentEnvFile), &config), os.Setenv("PATH", guestPath)); err != nil {
		return err
	}
	env := append([]string{"PATH=" + guestPath, "HOME=/root", "USER=root", "LOGNAME=root", "LANG=C.UTF-8"}, config...)
	return agent.Agent{Root: "/", Home: "/root", Env: env}.Run(ctx, port)
}

// startLink serves the guest's agent to the host until ctx is done.
func (m machine) startLink(ctx context.Context) error {
	clients, err := net.Listen("unix", m.agentSocket)
	if err != nil {
		return fmt.Errorf("listen for the agent's clients: %w", err)
	}
	link := &agent.Link{Port: m.runPath(agentPortSocket), Connected: m.followCloudInit}
	go link.Run(ctx, clients)
	return nil
}

// followCloudInit records the result of the guest's boot. The output of a failure goes only to the log, which the host redacts.
func (m machine) followCloudInit(ctx context.Context) {
	m.saveCloudInitState(vm.ExitCloudInitRunning)
	for ; ctx.Err() == nil; backoff.Sleep(ctx, cloudInitPollTime) {
		switch failed, report, err := agent.AwaitCloudInit(ctx, m.agentSocket); {
		case err != nil:
			m.logf("read cloud-init's result: %v", err)
		case failed:
			backoff.Sleep(ctx, consoleSettleTime)
			fmt.Fprint(m.stdout, vm.CloudInitFailedHeading+report)
			m.saveCloudInitState(vm.ExitCloudInitFailed)
			return
		default:
			if report != "" {
				fmt.Fprintf(m.stdout, "\nwarning: cloud-init could not repeat user data that has succeeded before:\n%s", report)
			}
			// The guest loads the agent's code on first use, which would otherwise delay the operator's first command.
			_, _ = agent.Call(ctx, m.agentSocket, vm.Request{Command: []string{"true"}}, nil, io.Discard, io.Discard)
			m.saveCloudInitState(0)
			return
		}
	}
}

func (m machine) saveCloudInitState(state exitCode) {
	if err := files.WriteJSON(m.runPath(cloudInitFile), state); err != nil {
		m.logf("save cloud-init's state: %v", err)
	}
}

// awaitCloudInit returns the exit code for [vm.CommandCloudInit], as soon as it is final or after the timeout.
func (m machine) awaitCloudInit(ctx context.Context, timeout time.Duration) exitCode {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for state := exitCode(vm.ExitNoAgent); ; {
		_ = files.ReadJSON(m.runPath(cloudInitFile), &state) // absent until the agent has connected
		if state == 0 || state == vm.ExitCloudInitFailed || !backoff.Sleep(ctx, 100*time.Millisecond) {
			return state
		}
	}
}

func (m machine) waitBooted(ctx context.Context) error {
	switch m.awaitCloudInit(ctx, vm.BootTimeout) {
	case 0:
		return nil
	case vm.ExitCloudInitFailed:
		return errors.New("cloud-init failed")
	case vm.ExitCloudInitRunning:
		return fmt.Errorf("cloud-init has not finished after %s", vm.BootTimeout)
	}
	return fmt.Errorf("the guest is not ready after %s: %w", vm.BootTimeout, vm.ErrNoAgent)
}

func (m machine) execInGuest(ctx context.Context, dir string, command []string) exitCode {
	code, err := agent.Call(ctx, m.agentSocket, vm.Request{Dir: dir, Command: command}, os.Stdin, m.stdout, m.stderr)
	if err != nil {
		m.logf("%v", err)
		return exitExecFailed
	}
	return exitCode(code)
}
