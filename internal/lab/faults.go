package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// Cut disconnects the machine from the network.
func (m *Machine) Cut(ctx context.Context) error { return m.setNetworkLinkState(ctx, "down") }

// Heal reconnects the machine to the network.
func (m *Machine) Heal(ctx context.Context) error {
	if err := m.setNetworkLinkState(ctx, "up"); err != nil {
		return err
	}
	return m.lab.forgetFailedLookups(ctx)
}

// CutPower kills the machine as a power cut would: its peers receive nothing that closes their connections.
func (m *Machine) CutPower(ctx context.Context) error { return errors.Join(m.Cut(ctx), m.Kill()) }

// forgetFailedLookups drops the unanswered ARP lookups of the whole lab. A lookup that began while a machine was
// away fails up to three seconds later, and takes every new connection to that machine with it.
func (l *Lab) forgetFailedLookups(ctx context.Context) error {
	flush := []string{"neighbour", "flush", "nud", "incomplete", "nud", "probe", "nud", "failed", "dev"}
	for _, m := range l.Machines() {
		_ = m.Command(ctx, "ip", append(flush, "eth0")...).Run() // fails on a machine that is off
	}
	netns, _ := l.net.findNamespace()
	return l.net.runInNamespace(ctx, netns, "ip", append(flush, l.net.bridgeName())...)
}

func (m *Machine) setNetworkLinkState(ctx context.Context, state string) error {
	if m.initPID() == 0 {
		return m.notRunningError()
	}
	netns, _ := m.lab.net.findNamespace()
	return m.lab.net.runInNamespace(ctx, netns, "ip", "link", "set", m.vethName(), state)
}

// CutOutside disconnects the lab from outside networks. Its machines can still reach each other and the
// computer that runs the lab.
func (l *Lab) CutOutside(ctx context.Context) error {
	netns, _ := l.net.findNamespace()
	if l.net.commandSucceeds(ctx, netns, "iptables", l.net.blockOutsideRule().iptablesArgs("-C")...) {
		return nil
	}
	return l.net.runInNamespace(ctx, netns, "iptables", l.net.blockOutsideRule().iptablesArgs("-I")...)
}

// HealOutside restores the lab's access to outside networks.
func (l *Lab) HealOutside(ctx context.Context) error {
	netns, _ := l.net.findNamespace()
	if !l.net.commandSucceeds(ctx, netns, "iptables", l.net.blockOutsideRule().iptablesArgs("-C")...) {
		return nil
	}
	return l.net.runInNamespace(ctx, netns, "iptables", l.net.blockOutsideRule().iptablesArgs("-D")...)
}

// Broker is RabbitMQ's process name.
const Broker = "beam.smp"

// Signal sends the named signal to all processes of a program, including those in containers. An empty
// program selects every process except init.
func (m *Machine) Signal(ctx context.Context, signal, program string) error {
	targets := []string{"-1"}
	if program != "" {
		var err error
		if targets, err = m.programPIDs(program); err != nil {
			return err
		}
	}
	// Use the shell's built-in kill, because Debian's /bin/kill mistakes the PID -1 (all processes) for a
	// signal number.
	out, err := m.Command(ctx, "sh", append([]string{"-c", `kill "-$0" "$@"`, signal}, targets...)...).CombinedOutput()
	if err != nil && !bytes.Contains(out, []byte("No such process")) {
		return fmt.Errorf("send signal %s to PIDs %s on machine %s: %w: %s", signal, strings.Join(targets, " "), m.Name, err, bytes.TrimSpace(out))
	}
	if signal == "CONT" {
		m.resumeNsenterProcesses()
	}
	return nil
}

// resumeNsenterProcesses sends SIGCONT to the nsenter processes that run commands in this machine. Pausing a
// command also pauses its parent nsenter. That parent runs outside the machine, so it must be resumed
// separately.
func (m *Machine) resumeNsenterProcesses() {
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		line, _ := os.ReadFile(name)
		if !strings.HasPrefix(string(line), fmt.Sprintf("nsenter\x00--target=%d\x00", m.initPID())) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}

// programPIDs returns the PIDs of a program's processes, in the machine's PID namespace.
func (m *Machine) programPIDs(program string) ([]string, error) {
	names, _ := filepath.Glob(m.Path("/proc/[0-9]*/cmdline"))
	var found, others []string
	for _, name := range names {
		line, err := os.ReadFile(name)
		if err != nil || len(line) == 0 { // kernel thread or exited process
			continue
		}
		first, _, _ := strings.Cut(string(line), "\x00")
		comm, _ := os.ReadFile(filepath.Join(filepath.Dir(name), "comm"))
		processNames := []string{path.Base(first), strings.TrimSpace(string(comm))}
		if slices.Contains(processNames, program) {
			found = append(found, filepath.Base(filepath.Dir(name)))
		} else if !slices.Contains(others, processNames[1]) {
			others = append(others, processNames[1])
		}
	}
	if len(found) == 0 {
		slices.Sort(others)
		return nil, fmt.Errorf("program %s is not running on machine %s; running programs: %s", program, m.Name, strings.Join(others, " "))
	}
	return found, nil
}

// clockFile is the path, on a simulated machine, of the file that holds its clock offset.
const clockFile = "/etc/clock-offset"

// SetClock skews the machine's clock by offset; 0 resets it. Only the Mesh binaries that the lab compiled,
// such as mesh-host, see the skew. Containers do not.
func (m *Machine) SetClock(offset time.Duration) error {
	if m.initPID() == 0 {
		return m.notRunningError()
	}
	if offset != 0 {
		return files.Write(m.Path(clockFile), []byte(offset.String()+"\n"), 0o644, files.KeepOwner)
	}
	if err := os.Remove(m.Path(clockFile)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Status describes a machine's state and injected faults.
type Status struct {
	Running bool
	Cut     bool
	Frozen  []string // programs stopped by SIGSTOP
	Clock   string   // clock offset; "" if none
}

// Status returns the machine's current status.
func (m *Machine) Status(ctx context.Context) Status {
	s := Status{Running: m.initPID() != 0}
	if !s.Running {
		return s
	}
	netns, _ := m.lab.net.findNamespace()
	s.Cut = !m.lab.net.commandSucceeds(ctx, netns, "sh", "-c", "ip link show up dev "+m.vethName()+" | grep -q .")
	offset, _ := os.ReadFile(m.Path(clockFile))
	s.Clock = strings.TrimSpace(string(offset))
	names, _ := filepath.Glob(m.Path("/proc/[0-9]*/stat"))
	for _, name := range names {
		text, _ := os.ReadFile(name)
		open, end := bytes.IndexByte(text, '('), bytes.LastIndexByte(text, ')')
		if open < 0 || !bytes.HasPrefix(text[end+1:], []byte(" T")) {
			continue
		}
		if program := string(text[open+1 : end]); !slices.Contains(s.Frozen, program) {
			s.Frozen = append(s.Frozen, program)
		}
	}
	return s
}
