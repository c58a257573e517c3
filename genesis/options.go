package genesis

import (
	"cmp"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/host"
)

// Defaults for a new installation.
const (
	defaultMesh   = "mesh"
	defaultNode   = "n1"
	defaultEngine = "unix:///var/run/docker.sock"
)

// applyDefaults fills unset options from the existing installation, then from the defaults.
// [Installer.Preflight] reports options that conflict with the existing installation.
func (in *Installer) applyDefaults() error {
	existing := &Installer{Dir: in.Dir}
	if err := existing.loadSavedOptions(); err != nil {
		return err
	}
	in.Mesh = cmp.Or(in.Mesh, existing.Mesh, defaultMesh)
	in.Node = cmp.Or(in.Node, existing.Node, defaultNode)
	in.Address = cmp.Or(in.Address, existing.Address)
	in.Engine = cmp.Or(in.Engine, existing.Engine, defaultEngine)
	return nil
}

// checkAddressChange returns a failed check and true if the mesh is running at an address other than the
// requested one. Its servers would keep listening on the old address.
func (in *Installer) checkAddressChange() (Check, bool) {
	existing := &Installer{Dir: in.Dir}
	if existing.loadSavedOptions() != nil || existing.Address == "" || existing.Address == in.Address || host.Running(in.hostLayout()) == 0 {
		return Check{}, false
	}
	return Check{
		Level: Fail, Message: fmt.Sprintf("the mesh in %s is running at %s, not at %s", in.Dir, existing.Address, in.Address),
		Fix: "pass --address " + existing.Address + ", or omit --address",
	}, true
}
