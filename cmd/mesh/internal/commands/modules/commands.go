// Package modules has the commands that create, check and list modules and their environments.
package modules

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		moduleCommand(a), envCommand(a), schemaCommand(a),
	}
}
