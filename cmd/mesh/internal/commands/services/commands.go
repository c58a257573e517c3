// Package services has the commands for the mesh's builders, certificates, registry, webhooks and API.
package services

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		builderCommand(a), certCommand(a), registryCommand(a), webhookCommand(a), newCallAPIMethodCommand(a),
	}
}
