// Package access has the commands for operators, roles, sessions, tenants and quotas.
package access

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		operatorCommand(a), roleCommand(a), sessionCommand(a), oidcCommand(a), tenantCommand(a), quotaCommand(a),
	}
}
