package genesis

import (
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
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
