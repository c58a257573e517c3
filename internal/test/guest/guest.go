package guest

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// defaultTimeout limits a boot or one script. Emulated processors are about ten times slower than real ones.
const defaultTimeout = 30 * time.Minute

// Lines by which a guest's shell reports that it has started, and that a script has exited.
const (
	bootedLine = "<<booted>>"
	exitPrefix = "<<exit "
)

// Config describes a virtual machine. It has only the disks and network interfaces that Args adds.
type Config struct {
	Name   string
	Memory string // as for QEMU's -m; the default is 1G
	UEFI   bool
	// Network is the path of the network namespace in which QEMU runs, such as a lab machine's Path("/proc/1/ns/net").
	// By default, QEMU gets an empty one.
	Network string
	Args    []string // further arguments for QEMU, such as those from [Disk] and [Seed]
	// Timeout limits a boot or one script. The default is 30 minutes.
	Timeout time.Duration
}

// Guest is a running virtual machine. The test talks to a shell on a serial port, which the unit test-shell.service starts.
type Guest struct {
	t       testing.TB
	name    string
	input   io.Writer
	output  <-chan string
	console string // file with the firmware's, the kernel's and systemd's messages
	process *os.Process
	timeout time.Duration
}

// Disk returns QEMU's arguments to boot from a qcow2 image. The guest's writes are discarded when QEMU exits.
func Disk(image string) []string {
	return []string{"-drive", "if=none,id=root,format=qcow2,snapshot=on,file=" + image, "-device", "virtio-blk-pci,drive=root,bootindex=1"}
}

// Seed returns QEMU's arguments for a disk that gives cloud-init its user data, as a cloud provider would.
func Seed(t testing.TB, userData string) []string {
	t.Helper()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "meta-data"), []byte("instance-id: test\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "user-data"), []byte(userData), 0o600))
	return []string{"-blockdev", "driver=vvfat,node-name=seed,label=CIDATA,read-only=on,dir=" + dir, "-device", "virtio-blk-pci,drive=seed"}
}

// Start powers on a guest, which runs until the test ends.
func Start(t testing.TB, c Config) *Guest {
	t.Helper()
	g := &Guest{t: t, name: c.Name, console: filepath.Join(t.TempDir(), "console"), timeout: cmp.Or(c.Timeout, defaultTimeout)}
	args := []string{"unshare", "--net"}
	if c.Network != "" {
		args = []string{"nsenter", "--net=" + c.Network}
	}
	args = append(args, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-serial", "file:"+g.console,
		// Without vector extensions, Go and OpenSSL use plain code, which is faster to emulate.
		"-machine", "q35,accel=tcg,sata=off,smbus=off", "-cpu", "Nehalem", "-m", cmp.Or(c.Memory, "1G"), "-device", "virtio-rng-pci",
		"-device", "virtio-serial-pci", "-chardev", "stdio,id=shell", "-device", "virtserialport,chardev=shell,name=shell")
	if c.UEFI {
		args = append(args, "-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd",
			"-drive", "if=pflash,format=raw,snapshot=on,file=/usr/share/OVMF/OVMF_VARS_4M.fd")
	}
	cmd := exec.CommandContext(t.Context(), args[0], slices.Concat(args[1:], c.Args)...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	g.input, err = cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	lines := make(chan string)
	g.output, g.process = lines, cmd.Process
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	t.Cleanup(func() {
		g.Kill()
		_ = cmd.Wait()
	})
	return g
}

// For returns a handle to the same guest that logs to a subtest, and fails that one.
func (g *Guest) For(t testing.TB) *Guest {
	handle := *g
	handle.t = t
	return &handle
}

// Kill cuts the guest's power.
func (g *Guest) Kill() {
	_ = g.process.Kill()
	for range g.output { // until QEMU has exited
	}
}

// Console returns everything that the guest has written to its console.
func (g *Guest) Console() string {
	text, _ := os.ReadFile(g.console)
	return string(text)
}

// readUntil logs and returns the guest's output up to a line with the given prefix, and that line.
func (g *Guest) readUntil(prefix string) (output, last string) {
	g.t.Helper()
	var text strings.Builder
	for expired := time.After(g.timeout); ; {
		select {
		case line, running := <-g.output:
			if running && strings.HasPrefix(line, prefix) {
				return strings.TrimSpace(text.String()), line
			}
			if running {
				fmt.Fprintln(&text, line)
				if line != "" {
					fmt.Fprintf(g.t.Output(), "%s %s: %s\n", time.Now().Format(time.TimeOnly), g.name, line)
				}
				continue
			}
		case <-expired:
		}
		console := g.Console()
		g.t.Fatalf("guest %s stopped or timed out before it printed %q; its console ends with:\n%s", g.name, prefix, console[max(0, len(console)-3000):])
	}
}

// WaitBooted waits until the guest's shell has started. cloud-init may still be running.
func (g *Guest) WaitBooted() {
	g.t.Helper()
	g.readUntil(bootedLine)
}

// Send starts a script on the guest.
func (g *Guest) Send(script string) {
	g.t.Helper()
	encoded := base64.StdEncoding.EncodeToString([]byte(script))
	_, err := fmt.Fprintf(g.input, `bash -euo pipefail -c "$(base64 -d <<<%s)" </dev/null 2>&1; printf '\n%s%%d\n' $?`+"\n", encoded, exitPrefix)
	must(g.t, err)
}

// Shell runs a script on the guest and returns its output. If the script fails, Shell prints the end of the
// guest's journal and fails the test.
func (g *Guest) Shell(script string) string {
	g.t.Helper()
	g.Send(script)
	output, exit := g.readUntil(exitPrefix)
	if exit != exitPrefix+"0" {
		g.Send("journalctl --no-pager -n 40")
		g.readUntil(exitPrefix)
		g.t.Fatalf("guest %s: exit code %s from: %s", g.name, strings.TrimPrefix(exit, exitPrefix), script)
	}
	return output
}

// Expect runs a script on the guest and compares its output.
func (g *Guest) Expect(script, want string) {
	g.t.Helper()
	if got := g.Shell(script); got != want {
		g.t.Errorf("guest %s: %s = %q, want %q", g.name, script, got, want)
	}
}

// WaitFor repeats a command on the guest until it succeeds.
func (g *Guest) WaitFor(command string) {
	g.t.Helper()
	g.Shell("until " + command + "; do [ $SECONDS -lt 600 ]; sleep 3; done")
}
