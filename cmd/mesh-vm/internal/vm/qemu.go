//go:build linux

package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// rootDrive is QEMU's name for the guest's disk.
const rootDrive = "root"

// run boots the guest, and returns when QEMU has exited. When ctx is done, it asks the guest to shut down.
func (m machine) run(ctx context.Context, config vm.Config, access sshAccess) error {
	if err := m.prepareDisks(ctx, config); err != nil {
		return err
	}
	if err := m.writeSeed(config, access); err != nil {
		return fmt.Errorf("write the files for cloud-init: %w", err)
	}
	if err := m.startLink(ctx); err != nil {
		return err
	}
	// QEMU opens its log by name, which this user may not be allowed to do with the container's own output.
	serial, serialInput, err := os.Pipe()
	if err != nil {
		return err
	}
	defer serial.Close()
	qemu := exec.Command("qemu-system-x86_64", m.qemuArgs(config)...)
	qemu.Stderr, qemu.ExtraFiles = m.stderr, []*os.File{serialInput}
	if err := errors.Join(qemu.Start(), serialInput.Close()); err != nil {
		return fmt.Errorf("start QEMU: %w", err)
	}
	exited := make(chan error, 1)
	go func() {
		_, _ = io.Copy(m.stdout, serial) // ends when QEMU does
		exited <- qemu.Wait()
	}()
	return m.supervise(ctx, config, exited)
}

func (m machine) supervise(ctx context.Context, config vm.Config, exited <-chan error) error {
	stop := "system_powerdown"
	if config.Sandbox {
		stop = "quit"
	}
	for done := ctx.Done(); ; {
		select {
		case err := <-exited:
			if err != nil {
				return fmt.Errorf("QEMU failed: %w", err)
			}
			return nil
		case <-done:
			done = nil
			m.logf("shutting the guest down")
		case <-time.After(5 * time.Second):
			m.resumeAfterFullDisk()
		}
		if done == nil { // repeated, because a guest ignores the power button while it boots
			_ = m.control(stop, nil)
		}
	}
}

// resumeAfterFullDisk retries the write that paused the guest. QEMU pauses it again if there is still no space.
func (m machine) resumeAfterFullDisk() {
	var state struct{ Status string }
	if m.control("query-status", &state) == nil && state.Status == "io-error" {
		m.logf("the guest is paused because the node's disk is full; free some space")
		_ = m.control("cont", nil)
	}
}

func (m machine) control(command string, result any) error {
	monitor, err := dialQMP(m.runPath(controlSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	return monitor.call(command, nil, result)
}

func (m machine) qemuArgs(config vm.Config) []string {
	args := []string{
		"-nodefaults", "-no-user-config", "-display", "none", "-machine", "q35",
		"-smp", strconv.Itoa(config.CPUs), "-m", fmt.Sprint(config.Memory>>20, "M"),
		"-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
		"-drive", "if=none,id=" + rootDrive + ",format=qcow2,discard=unmap,file=" + m.dataPath(vm.Disk),
		"-device", "virtio-blk-pci,drive=" + rootDrive + ",bootindex=1", // without bootindex, the firmware tries the other disk
		"-blockdev", "driver=vvfat,node-name=seed,label=CIDATA,read-only=on,dir=" + m.runPath(seedDir), "-device", "virtio-blk-pci,drive=seed",
		"-netdev", m.networkOptions(config), "-device", "virtio-net-pci,netdev=net,romfile=",
		"-device", "virtio-rng-pci",
		// New devices go last. A guest names its network interface after the PCI slot.
		"-chardev", "socket,id=agent,server=on,wait=off,path=" + m.runPath(agentPortSocket),
		"-device", "virtio-serial-pci,max_ports=2", "-device", "virtserialport,chardev=agent,name=mesh.agent",
		"-chardev", "socket,id=console,server=on,wait=off,logfile=/dev/fd/3,logappend=on,path=" + m.runPath(consoleSocket), "-serial", "chardev:console",
		"-qmp", "unix:" + m.runPath(controlSocket) + ",server=on,wait=off", "-qmp", "unix:" + m.runPath(backupSocket) + ",server=on,wait=off",
	}
	if config.Emulate {
		args = append(args, "-accel", "tcg,tb-size=128", "-cpu", "Nehalem") // the default cache of 1 GiB would exceed the memory limit
	} else {
		args = append(args, "-accel", "kvm", "-cpu", "host")
	}
	if config.UEFI {
		args = append(args, "-drive", "if=pflash,format=raw,readonly=on,file="+uefiCode, "-drive", "if=pflash,format=raw,file="+m.dataPath(uefiVariables))
	}
	return args
}

func (m machine) networkOptions(config vm.Config) string {
	options := []string{"user,id=net,ipv6=off,hostfwd=tcp:" + m.sshAddress + "-:22"}
	if config.Isolated {
		options = append(options, "restrict=on")
	}
	for _, port := range config.TCP {
		options = append(options, fmt.Sprintf("hostfwd=tcp::%d-:%[1]d", port))
	}
	for _, port := range config.UDP {
		options = append(options, fmt.Sprintf("hostfwd=udp::%d-:%[1]d", port))
	}
	return strings.Join(options, ",")
}
