package services

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

func newCallAPIMethodCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "call GROUP/METHOD [NAME=TEXT… | JSON]",
		Short:   "Call a controller API method (see docs/reference/methods.md)",
		Example: "  mesh call nodes/show node=n1",
		Args:    cobra.MinimumNArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.CallMethod(cmd, args[0], args[1:]) },
	}
}
