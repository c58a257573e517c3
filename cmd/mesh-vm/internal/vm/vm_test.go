//go:build linux

package vm

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMachine(t *testing.T) machine {
	return machine{dataDir: t.TempDir(), runDir: t.TempDir(), sshAddress: "127.0.0.1:22", stdout: io.Discard, stderr: io.Discard}
}

func rawImage(t *testing.T, content string) vm.Config {
	name := filepath.Join(t.TempDir(), "os.raw")
	must(t, os.WriteFile(name, []byte(content), 0o600))
	must(t, os.Truncate(name, 1<<20))
	return vm.Config{Image: name, Format: "raw", Persistent: true}
}

// wantDisk compares the start and the size of the disk that the guest would see.
func (m machine) wantDisk(t *testing.T, start string, size int) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "seen")
	_, err := qemuImage(t.Context(), "convert", "-f", "qcow2", "-O", "raw", m.dataPath(vm.Disk), name)
	must(t, err)
	if got, err := os.ReadFile(name); len(got) != size || !bytes.HasPrefix(got, []byte(start)) {
		t.Errorf("disk = %.20q with %d bytes, %v; want %.20q with %d", got, len(got), err, start, size)
	}
}

func TestPersistentDiskGrowsButIsNeverReplacedOrShrunk(t *testing.T) {
	testenv.RequireInstalled(t, "qemu-img")
	m := newMachine(t)
	must(t, m.prepareDisks(t.Context(), rawImage(t, "first")))
	next := rawImage(t, "second")
	for _, next.Disk = range []int64{4 << 20, 2 << 20, 0} {
		must(t, m.prepareDisks(t.Context(), next))
		m.wantDisk(t, "first", 4<<20)
	}
	must(t, os.Rename(m.dataPath(vm.Disk), m.dataPath(vm.DiskCopy))) // as after a restore
	must(t, m.prepareDisks(t.Context(), next))
	m.wantDisk(t, "first", 4<<20)
}

func TestResetDiskStartsFromTheImage(t *testing.T) {
	testenv.RequireInstalled(t, "qemu-img")
	m := newMachine(t)
	for _, content := range []string{"first", "second"} {
		config := rawImage(t, content)
		config.Persistent = false
		must(t, m.prepareDisks(t.Context(), config))
		m.wantDisk(t, content, 1<<20)
	}
}

func TestRawImageThatLooksLikeQCOW2StaysRaw(t *testing.T) {
	testenv.RequireInstalled(t, "qemu-img")
	disguised := filepath.Join(t.TempDir(), "disguised")
	_, err := qemuImage(t.Context(), "create", "-f", "qcow2", "-F", "raw", "-b", rawImage(t, "another file").Image, disguised)
	must(t, err)
	header, err := os.ReadFile(disguised)
	must(t, err)
	config := rawImage(t, string(header))
	for _, config.Persistent = range []bool{true, false} {
		m := newMachine(t)
		must(t, m.prepareDisks(t.Context(), config))
		m.wantDisk(t, "QFI\xfb", 1<<20)
	}
}

func TestQEMUGetsFormatsAndUnixSocketsOnly(t *testing.T) {
	args := newMachine(t).qemuArgs(vm.Config{UEFI: true, Sandbox: true, Isolated: true})
	wanted := map[string]string{"-drive": "format=", "-qmp": "unix:/", "-chardev": ",path=/", "-netdev": "restrict=on", "-accel": "kvm"}
	seen := map[string]bool{}
	for i, option := range args {
		if want, checked := wanted[option]; checked {
			if seen[option] = true; !strings.Contains(args[i+1], want) {
				t.Errorf("%s %s, want it to contain %q", option, args[i+1], want)
			}
		}
	}
	if len(seen) != len(wanted) {
		t.Errorf("arguments = %q, want all the options in %v", args, wanted)
	}
}

func TestCheckFailsIfTheGuestRefusesAPort(t *testing.T) {
	serve := func(banner string) string { // closes each connection, as QEMU does for a closed port
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		t.Cleanup(func() { listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				io.WriteString(conn, banner)
				conn.Close()
			}
		}()
		return listener.Addr().String()
	}
	open, closed := serve("SSH-2.0\r\n"), serve("")
	for _, c := range []struct {
		ssh, port string
		healthy   bool
	}{{open, open, true}, {open, closed, false}, {closed, open, false}} {
		_, port, _ := net.SplitHostPort(c.port)
		if err := (machine{sshAddress: c.ssh}).check(t.Context(), []string{port}); (err == nil) != c.healthy {
			t.Errorf("check of %+v = %v", c, err)
		}
	}
}
