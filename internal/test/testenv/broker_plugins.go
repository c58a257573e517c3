package testenv

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// fastStartEnvironment returns environment variables that make a test broker start faster. dir holds the
// broker's files.
//
// One variable hides unused plugins, because RabbitMQ scans even disabled plugins for feature flags. The
// other stops Erlang from pinning its scheduler threads to CPU cores, because pinned threads stall on a busy
// machine.
func fastStartEnvironment(dir string) ([]string, error) {
	bin, err := foundation.BrokerBin()
	if err != nil {
		return nil, err
	}
	installed, err := filepath.Glob(filepath.Join(bin, "..", "plugins", "*"))
	if err != nil {
		return nil, err
	}
	plugins, err := os.MkdirTemp(dir, "plugins-")
	if err != nil {
		return nil, err
	}
	for _, path := range installed {
		if name := filepath.Base(path); !isUnusedPlugin(name) {
			if err := os.Symlink(path, filepath.Join(plugins, name)); err != nil {
				return nil, err
			}
		}
	}
	return []string{"RABBITMQ_PLUGINS_DIR=" + plugins, "RABBITMQ_SCHEDULER_BIND_TYPE=u"}, nil
}

// isUnusedPlugin reports whether a plugin directory, named NAME-VERSION, holds an optional RabbitMQ plugin
// that Mesh does not enable.
func isUnusedPlugin(directory string) bool {
	name, _, _ := strings.Cut(directory, "-")
	switch name {
	case "rabbitmq_prelaunch", "rabbitmq_management", "rabbitmq_management_agent", "rabbitmq_web_dispatch":
		return false
	}
	return strings.HasPrefix(name, "rabbitmq_")
}
