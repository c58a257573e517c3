//go:build platforms

package platforms

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// guestTimeout limits a boot or one script. Emulated processors are about ten times slower than real ones.
const guestTimeout = 15 * time.Minute

// kernelArguments start the test's shell, and turn off what is slow to emulate and unrelated to Mesh.
const kernelArguments = "root=/dev/nvme0n1 rootwait rw console=ttyS0 loglevel=4 systemd.wants=test-shell.service " +
	"mitigations=off lsm=yama cryptomgr.notests init_on_alloc=0 audit=0 systemd.ssh_auto=no " +
	"systemd.mask=ldconfig.service systemd.mask=systemd-udev-trigger.service systemd.mask=systemd-udevd.service " +
	"systemd.mask=systemd-hwdb-update.service systemd.mask=systemd-logind.service systemd.mask=getty.target systemd.mask=timers.target"

// Lines by which a guest's shell reports that it has started, and that a script has exited.
const (
	bootedLine = "<<booted>>"
	exitPrefix = "<<exit "
)

// guest is a virtual machine under QEMU's software emulation. Its only network is a link to one other guest.
// The test talks to a shell on a serial port; see testdata/guest.
type guest struct {
	t       *testing.T
	name    string
	input   io.Writer
	output  <-chan string
	console string // file with the kernel's and systemd's messages
}

// buildDisk returns an ext4 image of a root file system plus testdata/guest and the given directories, which
// are keyed by their paths in the guest.
func buildDisk(t *testing.T, system string, extra map[string]string) string {
	t.Helper()
	// Hard links make the copy quick, so it must be on the same file system.
	dir, err := os.MkdirTemp(filepath.Dir(system), "guest-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	root, disk := filepath.Join(dir, "root"), filepath.Join(dir, "disk")
	run(t, exec.CommandContext(t.Context(), "cp", "-al", system, root))
	run(t, exec.CommandContext(t.Context(), "cp", "-r", "--remove-destination", "testdata/guest/.", root))
	for target, source := range extra {
		run(t, exec.CommandContext(t.Context(), "cp", "-aT", source, root+target))
	}
	// RabbitMQ loads every installed plugin at startup, even the disabled ones.
	run(t, exec.CommandContext(t.Context(), "find", root+"/usr/lib/rabbitmq/lib", "-maxdepth", "3", "-path", "*/plugins/rabbitmq_*",
		"!", "-regex", `.*/rabbitmq_\(prelaunch\|management\|management_agent\|web_dispatch\)-[^/]*`, "-exec", "rm", "-r", "{}", "+"))
	run(t, exec.CommandContext(t.Context(), "mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, disk, "8G"))
	return disk
}

// startGuest boots guest 1 or 2 from a private copy of the disk. Guest 1 must be started first, because it
// creates the socket that links the two.
func startGuest(t *testing.T, number int, system, disk string) *guest {
	t.Helper()
	g := &guest{t: t, name: fmt.Sprint("n", number), console: filepath.Join(t.TempDir(), "console")}
	link := fmt.Sprintf("stream,id=link,addr.type=unix,addr.path=%s.link,server=%t", disk, number == 1)
	cmd := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-nodefaults", "-display", "none",
		// Without vector extensions, Go and OpenSSL use plain code, which is faster to emulate.
		"-machine", "q35,accel=tcg,sata=off,smbus=off", "-cpu", "Nehalem", "-smp", "2", "-m", "3G", "-device", "virtio-rng-pci",
		"-uuid", fmt.Sprintf("00000000-0000-4000-8000-%012d", number),
		// The kernel has its NVMe driver built in, so it needs no initrd.
		"-kernel", system+"/vmlinuz", "-append", kernelArguments+" systemd.hostname="+g.name, "-serial", "file:"+g.console,
		"-drive", "if=none,id=disk,format=raw,snapshot=on,file="+disk, "-device", "nvme,serial=1,drive=disk",
		"-netdev", link, "-device", fmt.Sprintf("virtio-net-pci,netdev=link,romfile=,mac=52:54:00:00:00:%02d", number),
		"-device", "virtio-serial-pci", "-chardev", "stdio,id=shell", "-device", "virtserialport,chardev=shell,name=shell")
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	if g.input, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; install QEMU with: scripts/deps platforms", err)
	}
	lines := make(chan string)
	g.output = lines
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	t.Cleanup(func() {
		for range lines { // until the cancelled context has killed QEMU
		}
		_ = cmd.Wait()
	})
	return g
}

// readUntil logs and returns the guest's output up to a line with the given prefix, and that line.
func (g *guest) readUntil(prefix string) (output, last string) {
	g.t.Helper()
	var text strings.Builder
	for timeout := time.After(guestTimeout); ; {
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
		case <-timeout:
		}
		console, _ := os.ReadFile(g.console)
		g.t.Fatalf("guest %s stopped or timed out before it printed %q; its console ends with:\n%s", g.name, prefix, console[max(0, len(console)-3000):])
	}
}

// waitBooted waits until the guest's shell has started.
func (g *guest) waitBooted() {
	g.t.Helper()
	g.readUntil(bootedLine)
}

// send starts a script on the guest.
func (g *guest) send(script string) {
	g.t.Helper()
	encoded := base64.StdEncoding.EncodeToString([]byte(script))
	_, err := fmt.Fprintf(g.input, `bash -euo pipefail -c "$(base64 -d <<<%s)" </dev/null 2>&1; printf '\n%s%%d\n' $?`+"\n", encoded, exitPrefix)
	if err != nil {
		g.t.Fatal(err)
	}
}

// shell runs a script on the guest and returns its output. If the script fails, shell prints the end of the
// guest's journal and fails the test.
func (g *guest) shell(script string) string {
	g.t.Helper()
	g.send(script)
	output, exit := g.readUntil(exitPrefix)
	if exit != exitPrefix+"0" {
		g.send("journalctl --no-pager -n 40")
		g.readUntil(exitPrefix)
		g.t.Fatalf("guest %s: exit code %s from: %s", g.name, strings.TrimPrefix(exit, exitPrefix), script)
	}
	return output
}

// expect runs a script on the guest and compares its output.
func (g *guest) expect(script, want string) {
	g.t.Helper()
	if got := g.shell(script); got != want {
		g.t.Errorf("guest %s: %s = %q, want %q", g.name, script, got, want)
	}
}

// waitFor repeats a command on the guest until it succeeds.
func (g *guest) waitFor(command string) {
	g.t.Helper()
	g.shell("until " + command + "; do [ $SECONDS -lt 600 ]; sleep 3; done")
}
