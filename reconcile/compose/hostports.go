package compose

import (
	"fmt"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// resolveHostPort returns the port with the value of its host setting, if it has one. It returns false if that
// value is not a port number.
func resolveHostPort(port schema.Port, settings map[string]string) (schema.Port, bool) {
	if port.HostSetting == "" {
		return port, true
	}
	number, err := strconv.ParseUint(settings[port.HostSetting], 10, 16)
	port.Host, port.HostSetting = int(number), ""
	return port, err == nil && number > 0
}

// expandHostPorts resolves host settings in place.
func (e referenceExpander) expandHostPorts(ports []schema.Port) *api.Blocked {
	for i, port := range ports {
		var valid bool
		if ports[i], valid = resolveHostPort(port, e.settings); !valid {
			return &api.Blocked{
				Module: e.module, Reason: SettingInvalid,
				Message: fmt.Sprintf("setting %s: %q is not a port from 1 to 65535", port.HostSetting, e.settings[port.HostSetting]),
				Remedy:  e.setPortCommand(port), Set: port.HostSetting + "=PORT",
			}
		}
	}
	return nil
}

func (e referenceExpander) setPortCommand(port schema.Port) string {
	return fmt.Sprintf("mesh assign %s --node %s --set %s=PORT", e.module, e.node.Name, port.HostSetting)
}
