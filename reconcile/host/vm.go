package host

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// addVMSettings adds to a VM's container what only the node knows. It leaves other containers unchanged.
func (g *guestAccess) addVMSettings(w DesiredResource, d *engine.Definition) error {
	if _, isVM := vm.ConfigOf(w.Resource); !isVM {
		return nil
	}
	authority, err := ssh.NewPublicKey(ed25519.PublicKey(g.cfg.DeclarationKey))
	if err != nil {
		return err
	}
	d.Env = slices.DeleteFunc(d.Env, func(variable string) bool {
		return strings.HasPrefix(variable, vm.EnvAuthority+"=") || strings.HasPrefix(variable, vm.EnvPrincipal+"=")
	})
	d.Env = append(d.Env,
		vm.EnvAuthority+"="+strings.TrimSpace(string(ssh.MarshalAuthorizedKey(authority))), vm.EnvPrincipal+"="+vm.Principal(w.ID, g.cfg.Node, w.run))
	if !slices.Contains(w.Devices, vm.KVMDevice) {
		return nil
	}
	var device unix.Stat_t
	if err := unix.Stat(vm.KVMDevice, &device); err != nil {
		return fmt.Errorf(`read %s: %w; enable hardware virtualisation, or set "emulate"`, vm.KVMDevice, err)
	}
	d.Resource.Groups = append(slices.Clip(d.Resource.Groups), strconv.Itoa(int(device.Gid)))
	return nil
}

// disposableVMPaths returns the directory of a VM's disk, unless that is persistent. d may be nil.
func disposableVMPaths(d *schema.Declaration, resource string) []string {
	if d == nil {
		return nil
	}
	for _, r := range d.Resources {
		if config, isVM := vm.ConfigOf(r); isVM && r.ID == resource && !config.Persistent {
			return []string{vm.DataDir}
		}
	}
	return nil
}

func vmCapabilities() []string {
	switch {
	case runtime.GOARCH != "amd64":
		return nil
	case kvmWorks.Load() || canCreateVM(vm.KVMDevice, "/proc/cpuinfo"):
		kvmWorks.Store(true)
		return []string{schema.CapabilityVMs, schema.CapabilityKVM}
	}
	return []string{schema.CapabilityVMs}
}

// kvmWorks caches only a success, because the kernel's module may be loaded later.
var kvmWorks atomic.Bool

var virtualisationFlag = regexp.MustCompile(`(?m)^flags\s*:.* (vmx|svm)( |$)`)

// canCreateVM tries KVM, because its device can exist on a machine without hardware support.
func canCreateVM(device, cpuInfo string) bool {
	const kvmCreateVM = 0xae01
	kvm, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer kvm.Close()
	if cpus, _ := os.ReadFile(cpuInfo); !virtualisationFlag.Match(cpus) {
		return false
	}
	machine, _, errno := unix.Syscall(unix.SYS_IOCTL, kvm.Fd(), kvmCreateVM, 0)
	return errno == 0 && unix.Close(int(machine)) == nil
}
