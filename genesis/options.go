package genesis

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/internal/foundation"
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
	if saved, err := os.ReadFile(in.layout().PublicAddressFile()); err == nil {
		in.PublicAddress = cmp.Or(in.PublicAddress, string(saved))
	}
	in.Engine = cmp.Or(in.Engine, existing.Engine, findEngine())
	return in.resolveExternal()
}

// loadSavedOptions sets Mesh, Node, Address and Engine from the existing host configuration.
func (in *Installer) loadSavedOptions() error {
	config, err := host.LoadConfig(in.layout().Host().ConfigFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the host has not been configured yet
	}
	if err != nil {
		return err
	}
	in.Mesh, in.Node, in.Address, in.Engine = config.Mesh, config.Node, config.Address, cmp.Or(config.Engine, noengine.Name)
	return nil
}

// chooseFoundation decides whether PostgreSQL, the broker and the registry run as "processes" or
// "containers", and sets in.Foundation. An existing installation keeps its earlier choice. A new one defaults
// to containers only if images were shipped with the installer.
func (in *Installer) chooseFoundation() error {
	if in.services.HasDatabase() || in.services.HasBroker() || in.services.HasS3() {
		if in.Foundation == FoundationProcesses {
			return errors.New("--database, --broker and --s3 run the remaining servers in containers: omit --foundation processes")
		}
		in.Foundation = cmp.Or(in.Foundation, FoundationContainers)
	}
	text, err := os.ReadFile(in.layout().FoundationFile())
	switch {
	case err == nil && (in.Foundation == "" || in.Foundation == string(text)):
		in.Foundation = string(text)
		return nil
	case err == nil:
		return fmt.Errorf("the installation in %s uses --foundation %s, not %s: uninstall it first, or choose another --dir", in.Dir, text, in.Foundation)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case in.Foundation == "" && !fsutil.Exists(in.layout().PortsFile()): // a new installation; older releases wrote only a ports file, and used processes
		images, err := carried.ReadIndex(in.carriedDirectory())
		if err != nil {
			return err
		}
		if len(images) > 0 {
			in.Foundation = FoundationContainers
		}
	}
	in.Foundation = cmp.Or(in.Foundation, FoundationProcesses)
	if in.Foundation != FoundationProcesses && in.Foundation != FoundationContainers {
		return fmt.Errorf("unknown --foundation %s: use %s or %s", in.Foundation, FoundationProcesses, FoundationContainers)
	}
	return nil
}

func (in *Installer) setDefaultAddress() {
	if in.Address != "" {
		return
	}
	if address, ok := ports.DefaultRouteAddress(); ok && in.PublicAddress != "" {
		in.Address = address
		return
	}
	if address, ok := foundation.BridgeAddress(); ok && in.Engine != noengine.Name {
		in.Address = address
		return
	}
	in.Address = "127.0.0.1"
}

// resolveInstallDir makes in.Dir absolute, and checks that it or its nearest existing ancestor is a directory.
func (in *Installer) resolveInstallDir() (err error) {
	if in.Dir, err = filepath.Abs(in.Dir); err != nil {
		return err
	}
	info, err := os.Stat(fsutil.NearestExistingPath(in.Dir))
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory; choose another --dir", fsutil.NearestExistingPath(in.Dir))
	}
	return nil
}

// loadInstallation reads the options, ports and keys of a complete installation. It writes nothing.
func (in *Installer) loadInstallation() (err error) {
	if err := errors.Join(in.loadSavedOptions(), in.resolveExternal(), in.chooseFoundation()); err != nil {
		return err
	}
	in.setDefaultAddress()
	if in.ports, err = ports.Read(in.layout()); err != nil {
		return err
	}
	k, err := keys.Load(in.layout())
	if err != nil {
		return err
	}
	in.initFoundationConfig(k)
	return nil
}
