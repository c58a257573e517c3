package installation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/reconcile/host"
)

// ResolveDir makes in.Dir absolute, and checks that it or its nearest existing ancestor is a directory.
func (in *Installation) ResolveDir() (err error) {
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

// Load reads the options, ports and keys of a complete installation. It writes nothing.
func (in *Installation) Load() (err error) {
	if err := errors.Join(in.LoadSavedOptions(), in.ResolveExternal(), in.ChooseFoundation()); err != nil {
		return err
	}
	in.SetDefaultAddress()
	if in.Ports, err = ports.Read(in.Layout()); err != nil {
		return err
	}
	k, err := keys.Load(in.Layout())
	if err != nil {
		return err
	}
	in.InitFoundationConfig(k)
	return nil
}

// LoadSavedOptions sets Mesh, Node, Address and Engine from the existing host configuration.
func (in *Installation) LoadSavedOptions() error {
	config, err := host.LoadConfig(in.Layout().Host().ConfigFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the host has not been configured yet
	}
	if err != nil {
		return err
	}
	in.Mesh, in.Node, in.Address, in.Engine = config.Mesh, config.Node, config.Address, cmp.Or(config.Engine, noengine.Name)
	return nil
}

// ChooseFoundation decides whether PostgreSQL, the broker and the registry run as "processes" or
// "containers", and sets in.Foundation. An existing installation keeps its earlier choice. A new one defaults
// to containers only if images were shipped with the installer.
func (in *Installation) ChooseFoundation() error {
	if in.Services.HasDatabase() || in.Services.HasBroker() || in.Services.HasS3() {
		if in.Foundation == FoundationProcesses {
			return errors.New("--database, --broker and --s3 run the remaining servers in containers: omit --foundation processes")
		}
		in.Foundation = cmp.Or(in.Foundation, FoundationContainers)
	}
	text, err := os.ReadFile(in.Layout().FoundationFile())
	switch {
	case err == nil && (in.Foundation == "" || in.Foundation == string(text)):
		in.Foundation = string(text)
		return nil
	case err == nil:
		return fmt.Errorf("the installation in %s uses --foundation %s, not %s: uninstall it first, or choose another --dir", in.Dir, text, in.Foundation)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case in.Foundation == "" && !files.Exists(in.Layout().PortsFile()): // a new installation; older releases wrote only a ports file, and used processes
		images, err := carried.ReadIndex(in.CarriedDirectory())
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

func (in *Installation) SetDefaultAddress() {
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

// ResolveExternal sets in.Services from the options and the installation's saved servers. It reads the
// password files only once, because they may be pipes.
func (in *Installation) ResolveExternal() error {
	if in.Services != (external.Services{}) {
		return nil
	}
	saved, err := in.Layout().ReadExternal()
	if err != nil {
		return err
	}
	services, err := in.External.Apply(saved)
	if err != nil {
		return err
	}
	if added := services.Added(saved); len(added) > 0 && in.Layout().PortsAreFinal() {
		return fmt.Errorf("the mesh in %s was installed without %s: use mesh-genesis move, which copies its data", in.Dir, strings.Join(added, ", "))
	}
	in.Services = services
	return nil
}
