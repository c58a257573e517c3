// Package change has the commands that change or enter one module, such as scale, config, rollback and exec.
package change

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		cancelCommand(a), scaleCommand(a), stopCommand(a), startCommand(a), rollbackCommand(a),
		restartCommand(a), execCommand(a), portForwardCommand(a), runJobCommand(a), jobCommand(a),
		configCommand(a), domainCommand(a), removeCommand(a), secretCommand(a), routeCommand(a),
	}
}
