// Package ramdisk is the only program on a machine that has booted from a site. It inspects the hardware, and writes a
// disk when a signed order requests it. It has no credentials, and stores nothing.
package ramdisk

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

const (
	busybox = "/bin/busybox"
	// settleTime is how long no device may appear before the hardware counts as complete.
	settleTime = 3 * time.Second
)

// Init runs as process 1. It ends by restarting the machine.
func Init(log *slog.Logger) {
	if err := boot(log); err != nil {
		log.Error("the ramdisk failed; restarting in a minute", "error", err)
		time.Sleep(time.Minute)
	}
	unix.Sync()
	panic(unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)) // if that fails, the kernel's argument panic restarts the machine
}

func boot(log *slog.Logger) error {
	for dir, kind := range map[string]string{"/proc": "proc", "/sys": "sysfs", "/dev": "devtmpfs"} {
		if err := errors.Join(os.MkdirAll(dir, 0o755), unix.Mount(kind, dir, kind, 0, "")); err != nil {
			return fmt.Errorf("mount %s: %w", dir, err)
		}
	}
	config, err := parseKernelLine(readText("/proc/cmdline"))
	if err != nil {
		return err
	}
	config.Root, config.Log = "/", log
	loadDrivers()
	if err := startNetwork(config.MAC); err != nil {
		return err
	}
	return Run(context.Background(), config)
}

func parseKernelLine(line string) (c Config, err error) {
	var key string
	fields := map[string]*string{"mesh.site": &c.Site, "mesh.pin": &c.Pin, "mesh.node": &c.Node, "mesh.key": &key, "mesh.mac": &c.MAC}
	for word := range strings.FieldsSeq(line) {
		if name, value, _ := strings.Cut(word, "="); fields[name] != nil {
			*fields[name] = value
		}
	}
	for name, value := range fields {
		if *value == "" {
			return c, fmt.Errorf("the kernel's command line lacks %s", name)
		}
	}
	if c.Key, err = hex.DecodeString(key); err != nil {
		return c, fmt.Errorf("mesh.key: %w", err)
	}
	c.MAC, err = netboot.ParseMAC(c.MAC)
	return c, err
}

// loadDrivers does udev's work. A driver can reveal further devices, such as the disks of a controller, so it repeats.
func loadDrivers() {
	tried := map[string]bool{}
	for changed := time.Now(); time.Since(changed) < settleTime; time.Sleep(settleTime / 10) {
		names, _ := filepath.Glob("/sys/bus/*/devices/*/modalias") // the pattern is valid
		var aliases []string
		for _, name := range names {
			if alias := readText(name); !tried[name] && alias != "" {
				aliases = append(aliases, alias)
			}
			tried[name] = true
		}
		if aliases != nil {
			slices.Sort(aliases)
			_ = exec.Command(busybox, append([]string{"modprobe", "-a", "-q"}, slices.Compact(aliases)...)...).Run() // most devices need no driver here
			changed = time.Now()
		}
	}
}

// startNetwork leaves a DHCP client running on the interface that the machine booted from.
func startNetwork(mac string) error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(interfaces, func(each net.Interface) bool { return each.HardwareAddr.String() == mac })
	if i < 0 {
		return fmt.Errorf("no interface has the address %s: the ramdisk lacks its driver or firmware", mac)
	}
	if output, err := exec.Command(busybox, "ip", "link", "set", interfaces[i].Name, "up").CombinedOutput(); err != nil {
		return fmt.Errorf("start interface %s: %w: %s", interfaces[i].Name, err, output)
	}
	client := exec.Command(busybox, "udhcpc", "-f", "-i", interfaces[i].Name, "-s", "/etc/udhcpc.sh", "-A", "3")
	client.Stdout, client.Stderr = os.Stderr, os.Stderr
	return client.Start()
}
