//go:build platforms

package platforms

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/test/guest"
)

// kernelArguments start the test's shell, and turn off what is slow to emulate and unrelated to Mesh.
const kernelArguments = "root=/dev/nvme0n1 rootwait rw console=ttyS0 loglevel=4 systemd.wants=test-shell.service " +
	"mitigations=off lsm=yama cryptomgr.notests init_on_alloc=0 audit=0 systemd.ssh_auto=no " +
	"systemd.mask=ldconfig.service systemd.mask=systemd-udev-trigger.service systemd.mask=systemd-udevd.service " +
	"systemd.mask=systemd-hwdb-update.service systemd.mask=systemd-logind.service systemd.mask=getty.target systemd.mask=timers.target"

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
	if _, err := os.Stat(root + "/usr/lib/rabbitmq"); err == nil {
		// RabbitMQ loads every installed plugin at startup, even the disabled ones.
		run(t, exec.CommandContext(t.Context(), "find", root+"/usr/lib/rabbitmq/lib", "-maxdepth", "3", "-path", "*/plugins/rabbitmq_*",
			"!", "-regex", `.*/rabbitmq_\(prelaunch\|management\|management_agent\|web_dispatch\)-[^/]*`, "-exec", "rm", "-r", "{}", "+"))
	}
	run(t, exec.CommandContext(t.Context(), "mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, disk, "10G"))
	return disk
}

// startGuest boots guest 1 or 2 from a private copy of the disk. Its only network is a link to the other guest.
// Guest 1 must be started first, because it creates the socket that links the two.
func startGuest(t *testing.T, number int, system, disk string) *guest.Guest {
	t.Helper()
	return guest.Start(t, guest.Config{Name: guestName(number), Memory: "3G", Args: append(machineArguments(number, system, disk), "-smp", "2")})
}

func guestName(number int) string { return fmt.Sprint("n", number) }

// machineArguments returns QEMU's arguments for a guest's kernel, disk and network.
func machineArguments(number int, system, disk string) []string {
	return []string{
		"-uuid", fmt.Sprintf("00000000-0000-4000-8000-%012d", number),
		// The kernel has its NVMe driver built in, so it needs no initrd.
		"-kernel", system + "/vmlinuz", "-append", kernelArguments + " systemd.hostname=" + guestName(number),
		"-drive", "if=none,id=disk,format=raw,snapshot=on,file=" + disk, "-device", "nvme,serial=1,drive=disk",
		"-netdev", fmt.Sprintf("stream,id=link,addr.type=unix,addr.path=%s.link,server=%t", disk, number == 1),
		"-device", fmt.Sprintf("virtio-net-pci,netdev=link,romfile=,mac=52:54:00:00:00:%02d", number),
	}
}
