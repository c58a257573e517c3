package genesis

import (
	"os"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/internal/files"
)

// podmanEngine is the socket of a Podman that runs as root.
const podmanEngine = "unix:///run/podman/podman.sock"

// findEngine returns Docker's socket, or Podman's if only that exists.
func findEngine() string {
	for _, engine := range []string{defaultEngine, podmanEngine} {
		if files.Exists(strings.TrimPrefix(engine, "unix://")) {
			return engine
		}
	}
	return defaultEngine
}

// recordServices stores how a new installation runs its control plane.
func (in *installSteps) recordServices() error {
	switch {
	case in.Layout().PortsAreFinal():
		return nil
	case in.Engine == noengine.Name:
		return fsutil.WriteFile(in.Layout().ServicesFile(), nil, 0o600)
	}
	return os.RemoveAll(in.Layout().ServicesFile())
}
