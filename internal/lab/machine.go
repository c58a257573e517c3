package lab

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// Machine is one machine of a lab, running or not.
type Machine struct {
	Name    string
	Address string // IP address on the lab's bridge

	lab  *Lab
	host int // last octet of Address
	dir  string
}

// gitName is the name of the machine that runs the Git server. It has no container engine.
const gitName = "git"

//go:embed machine.sh
var initScript string

// machineByNumber returns machine m<number>, or the Git server's machine for 0.
func (l *Lab) machineByNumber(number int) *Machine {
	m := &Machine{Name: "m" + strconv.Itoa(number), lab: l, host: number}
	if number == 0 {
		m.Name, m.host = gitName, gitHost
	}
	m.Address, m.dir = l.net.ipAddress(m.host), filepath.Join(l.dir, "machines", m.Name)
	return m
}

// Machines returns every machine that has ever been started, beginning with m1.
func (l *Lab) Machines() []*Machine {
	var all []*Machine
	for i := 1; files.Exists(l.machineByNumber(i).dir); i++ {
		all = append(all, l.machineByNumber(i))
	}
	if git := l.machineByNumber(0); files.Exists(git.dir) {
		all = append(all, git)
	}
	return all
}

// Machine returns the named machine.
func (l *Lab) Machine(name string) (*Machine, error) {
	var names []string
	for _, m := range l.Machines() {
		if m.Name == name {
			return m, nil
		}
		names = append(names, m.Name)
	}
	return nil, fmt.Errorf("lab %s has no machine %s; available machines: %s", l.Name, name, strings.Join(names, " "))
}

// bootTimeout limits the wait for a machine's container engine and mesh-host processes to start.
const bootTimeout = 2 * time.Minute

// startMachines boots the machines concurrently and waits for all of them.
func (l *Lab) startMachines(ctx context.Context, machines []*Machine) error {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	results := make(chan error, len(machines))
	for _, m := range machines {
		go func() { results <- m.startLocked(ctx) }()
	}
	var problems []error
	for range machines {
		problems = append(problems, <-results)
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	return l.updateHostsFiles()
}

// Start boots the machine, unless it is already running.
func (m *Machine) Start(ctx context.Context) error {
	unlock, err := m.lab.acquireLock()
	if err != nil {
		return err
	}
	defer unlock()
	if err := m.startLocked(ctx); err != nil {
		return err
	}
	return m.lab.forgetFailedLookups(ctx)
}

// startLocked implements Start. The caller must hold the lab's lock.
//
// It kills and reboots a partly booted machine, because an interrupted Start can leave the machine stuck
// waiting for its network.
func (m *Machine) startLocked(ctx context.Context) error {
	if files.Exists(m.Path("/run/booted")) {
		return nil
	}
	if err := m.Kill(); err != nil {
		return err
	}
	start := time.Now()
	if err := os.MkdirAll(m.dir, 0o711); err != nil {
		return err
	}
	log, err := os.Create(m.consoleLogPath())
	if err != nil {
		return err
	}
	defer log.Close()
	owned := "no"
	if m.lab.ownerLock != nil {
		owned = "yes"
	}
	if err := os.WriteFile(m.initScriptPath(), []byte(initScript), 0o600); err != nil {
		return err
	}
	init := exec.Command("/bin/sh", m.initScriptPath(), m.dir, m.Name, owned)
	init.Stdout, init.Stderr = log, log
	init.Env = m.environment()
	init.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
	}
	// This pipe closes when the current process exits. If Config.Owned is set, the machine's init process
	// reacts by stopping the machine.
	control, err := init.StdinPipe()
	if err != nil {
		return err
	}
	if err := init.Start(); err != nil {
		return fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	exited := make(chan struct{})
	go func() { _ = init.Wait(); close(exited) }()
	err = m.attachNetwork(ctx, init.Process.Pid, control)
	if err == nil {
		err = m.waitBooted(ctx, exited)
	}
	if err != nil {
		_ = init.Process.Kill()
		text, _ := os.ReadFile(m.consoleLogPath())
		return fmt.Errorf("start machine %s: %w\n%s", m.Name, err, text[max(0, len(text)-2000):])
	}
	m.lab.logf("%-5s %-13s up in %.1fs", m.Name, m.Address, time.Since(start).Seconds())
	return nil
}

// initScriptPath returns the path of the machine's init script. The lab finds the init process by searching
// process command lines for this path.
func (m *Machine) initScriptPath() string { return filepath.Join(m.dir, "first") }
func (m *Machine) consoleLogPath() string { return filepath.Join(m.dir, "console.log") }

// vethName returns the name of the machine's interface on the bridge.
func (m *Machine) vethName() string { return m.lab.net.bridgeName() + m.Name }

// attachNetwork connects the machine to the lab's network bridge. It then writes the machine's IP addresses
// to control, for the machine's init process to configure.
func (m *Machine) attachNetwork(ctx context.Context, pid int, control io.Writer) error {
	n := m.lab.net
	netns, found := n.findNamespace()
	if !found {
		return errors.New("the lab's network namespace no longer exists; run `mesh-lab up` to recreate the network")
	}
	_ = n.runInNamespace(ctx, netns, "ip", "link", "delete", m.vethName()) // delete any interface left over from the machine's previous boot
	for _, args := range [][]string{
		{"link", "add", m.vethName(), "type", "veth", "peer", "name", "eth0", "address", n.macAddress(m.host), "netns", strconv.Itoa(pid)},
		{"link", "set", m.vethName(), "master", n.bridgeName(), "up"},
	} {
		if err := n.runInNamespace(ctx, netns, "ip", args...); err != nil {
			return err
		}
	}
	containers := fmt.Sprintf("10.78.%d.1/24", m.host)
	if m.Name == gitName {
		containers = "none"
	}
	_, err := fmt.Fprintf(control, "%s/24 %s %s\n", m.Address, n.ipAddress(gateway), containers)
	return err
}

func (m *Machine) waitBooted(ctx context.Context, exited <-chan struct{}) error {
	slow := time.After(20 * time.Second)
	for !files.Exists(m.Path("/run/booted")) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-exited:
			return errors.New("the machine's init process exited during boot")
		case <-slow:
			m.lab.logf("%-5s is not up yet; see its engine's log: %s", m.Name, filepath.Join(m.dir, "own", "var", "log", "docker.log"))
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

// updateHostsFiles adds all machines to each machine's /etc/hosts.
func (l *Lab) updateHostsFiles() error {
	all := l.Machines()
	for _, m := range all {
		name := m.Path("/etc/hosts")
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		for _, other := range all {
			if line := other.Address + " " + other.Name + "\n"; !strings.Contains(string(text), line) {
				text = append(text, line...)
			}
		}
		if err := os.WriteFile(name, text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
