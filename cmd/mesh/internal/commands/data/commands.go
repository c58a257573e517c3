// Package data has the commands for backups, databases, volumes and files.
package data

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		backupCommand(a), copyCommand(a), databaseCommand(a), moveCommand(a), volumeCommand(a),
	}
}
