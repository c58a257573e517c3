// Package fleet has the commands that decide what runs on which nodes, such as apply, assign, place and rollout.
package fleet

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		applyCommand(a), exportCommand(a), assignCommand(a), unassignCommand(a), placeCommand(a), reservationCommand(a),
		capacityCommand(a), promoteCommand(a), rolloutCommand(a), batchCommand(a),
	}
}
