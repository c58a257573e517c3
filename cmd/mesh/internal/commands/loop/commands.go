// Package loop has the commands that take a commit to the nodes: repo, behind, build, plan and push, and their
// short forms launch and deploy.
package loop

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		repoCommand(a), behindCommand(a), buildCommand(a), planCommand(a), pushCommand(a), launchCommand(a), deployCommand(a),
	}
}
