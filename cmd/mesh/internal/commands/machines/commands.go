// Package machines has the commands that set up and manage servers, nodes, virtual machines and their network.
package machines

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return slices.Concat([]*cobra.Command{
		setupCommand(a), nodeCommand(a), controlPlaneCommand(a), pluginCommand(a), poolCommand(a), networkCommand(a),
	}, vmCommands(a), bareMetalCommands(a))
}
