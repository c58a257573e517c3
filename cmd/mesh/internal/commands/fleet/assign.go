package fleet

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func assignCommand(a *cli.App) *cobra.Command {
	in := api.AssignIn{}
	var nodes, settings, bindings []string
	command := &cobra.Command{
		Use:   "assign MODULE --node NODE… [--set NAME=VALUE] [--bind PROVISION=MODULE@NODE] [--at DIGEST | --latest]",
		Short: "Assign a module to nodes; the next push deploys it",
		Long: "Assign a module to one or more nodes; the next push deploys it. If the module is already assigned,\n" +
			"only the settings and bindings that you specify change.\n\n" +
			"Nodes get the module's newest manifest, unless --at pins them to a specific one.",
		Example: "  mesh assign shop --node n1 --node n2\n" +
			"  mesh assign shop --node n1 --set port=8080 --bind postgresql=postgres@n2",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			var err error
			if in.Settings, err = cmdline.ParseNameValuePairs("--set", settings); err != nil {
				return err
			}
			if in.Bindings, err = cmdline.ParseNameValuePairs("--bind", bindings); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				for _, in.Node = range nodes {
					out, err := api.AssignmentAdd.Do(ctx, client, in)
					if err != nil {
						return err
					}
					if err := a.PrintResult(out, func() { printAssignmentResult(a, in, out) }); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	cmdline.AddRequiredNodesFlag(command, &nodes)
	cmdline.AddShareFlag(command, &in.Shares)
	cmdline.AddRelocateFlag(command, &in.RelocateStateful)
	command.Flags().StringArrayVar(&settings, "set", nil, "set a module setting, as NAME=VALUE; may be repeated")
	command.Flags().StringArrayVar(&bindings, "bind", nil,
		"choose the module and node that provide a required service, as PROVISION=MODULE@NODE; may be repeated")
	command.Flags().StringVar(&in.At, "at", "", "pin the module to the manifest with this digest or digest prefix (see 'mesh builds --module MODULE')")
	command.Flags().BoolVar(&in.Latest, "latest", false, "remove the pin set by --at, so that the module uses its newest manifest")
	command.Flags().BoolVar(&in.Cordoned, "cordoned", false, "assign the module even if the node is cordoned (closed to new assignments)")
	command.Flags().StringArrayVar(&in.Unset, "unset", nil, "name of a setting or binding to reset to its default; may be repeated")
	return command
}

func printAssignmentResult(a *cli.App, in api.AssignIn, out api.AssignOut) {
	fmt.Fprintf(a.Stdout, "%s is assigned to %s; mesh plan shows what a push would change\n", in.Module, in.Node)
	for _, values := range []map[string]string{out.Assignment.Settings, out.Assignment.Bindings} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(a.Stdout, "  %s=%s\n", name, values[name])
		}
	}
	if at := out.Assignment.At; at != "" {
		fmt.Fprintf(a.Stdout, "  pinned to %s; --latest removes the pin\n", cli.ShortID(at))
	}
	for _, note := range out.Notes {
		fmt.Fprintln(a.Stdout, "  "+strings.ReplaceAll(note, "\n", "\n  "))
	}
}

func unassignCommand(a *cli.App) *cobra.Command {
	in := api.UnassignIn{}
	var nodes []string
	command := &cobra.Command{
		Use:     "unassign MODULE --node NODE…",
		Short:   "Remove a module from the given nodes; takes effect at the next push",
		Example: "  mesh unassign shop --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if err := a.Confirm(ctx, fmt.Sprintf("remove %s from %s at the next push?", in.Module, strings.Join(nodes, ", "))); err != nil {
					return err
				}
				for _, in.Node = range nodes {
					if err := unassign(ctx, a, client, in); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	cmdline.AddRequiredNodesFlag(command, &nodes)
	return command
}

func unassign(ctx context.Context, a *cli.App, client *apiclient.Client, in api.UnassignIn) error {
	out, err := api.AssignmentRemove.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() {
		for _, dropped := range out.Dropped {
			fmt.Fprintf(a.Stdout, "%s is also unassigned: it was added as a dependency and is no longer needed\n", dropped)
		}
		fmt.Fprintf(a.Stdout, "%s is no longer assigned to %s; mesh plan shows what a push would remove\n", in.Module, in.Node)
	})
}
