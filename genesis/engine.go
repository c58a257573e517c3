package genesis

import (
	"errors"
	"os"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
)

// podmanEngine is the socket of a Podman that runs as root.
const podmanEngine = "unix:///run/podman/podman.sock"

// findEngine returns Docker's socket, or Podman's if only that exists.
func findEngine() string {
	for _, engine := range []string{defaultEngine, podmanEngine} {
		if fsutil.Exists(strings.TrimPrefix(engine, "unix://")) {
			return engine
		}
	}
	return defaultEngine
}

// engineSocket returns the engine's address, or "" for a mesh without one.
func (in *Installer) engineSocket() string {
	if in.Engine == noengine.Name {
		return ""
	}
	return in.Engine
}

// runsAsServices reports whether the control plane was installed without an engine, and has not moved into containers since.
func (in *Installer) runsAsServices() bool { return fsutil.Exists(in.layout().ServicesFile()) }

var errNoEngine = errors.New("this trial mesh has no container engine: add one with mesh-genesis install --engine, or install the mesh again")

// checkHasEngine guards the commands that replace the control plane's containers.
func (in *Installer) checkHasEngine() error {
	if err := in.resolveInstallDir(); err != nil {
		return err
	}
	if in.runsAsServices() {
		return errNoEngine
	}
	return nil
}

// recordServices stores how a new installation runs its control plane.
func (in *Installer) recordServices() error {
	switch {
	case in.layout().PortsAreFinal():
		return nil
	case in.Engine == noengine.Name:
		return fsutil.WriteFile(in.layout().ServicesFile(), nil, 0o600)
	}
	return os.RemoveAll(in.layout().ServicesFile())
}
