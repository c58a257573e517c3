// Package inspect has the commands that show the state of a mesh, such as status, why, logs and top.
package inspect

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// Commands returns the group's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(a), psCommand(a), dashboardCommand(a), whyCommand(a), traceCommand(a),
		buildsCommand(a), graphCommand(a), doctorCommand(a), logsCommand(a), eventsCommand(a),
		auditCommand(a), topCommand(a), monitoringCommand(a), releaseHistoryCommand(a),
	}
}
