package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// versionOutput is the JSON output of the version command.
type versionOutput struct {
	Program    string           `json:"program"`
	Controller *api.VersionInfo `json:"controller,omitempty"` // nil if no controller is configured or reachable
}

func versionCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the client and controller versions",
		Example: "  mesh version",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			output := versionOutput{Program: version}
			var err error
			if client, clientErr := a.NewClient(cmd.Context()); clientErr == nil { // without a context file, print only the client version
				defer client.Close()
				ctx, cancel := context.WithTimeout(cmd.Context(), min(a.Timeout, cli.VersionTimeout))
				defer cancel()
				var info api.VersionInfo
				if info, err = api.SystemVersion.Do(ctx, client, api.None{}); err == nil {
					output.Controller = &info
				}
			}
			return errors.Join(a.PrintResult(output, func() {
				fmt.Fprintln(a.Stdout, "mesh "+output.Program)
				if output.Controller != nil {
					fmt.Fprintf(a.Stdout, "controller %s of mesh %s\n", cli.ShortHashes(output.Controller.Version), output.Controller.Mesh)
				}
			}), err)
		},
	}
}
