package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) assignCommand() *cobra.Command {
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
			if in.Settings, err = parseNameValuePairs("--set", settings); err != nil {
				return err
			}
			if in.Bindings, err = parseNameValuePairs("--bind", bindings); err != nil {
				return err
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				for _, in.Node = range nodes {
					out, err := api.AssignmentAdd.Do(ctx, client, in)
					if err != nil {
						return err
					}
					if err := a.printResult(out, func() { a.printAssignmentResult(in, out) }); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	addRequiredNodesFlag(command, &nodes)
	addShareFlag(command, &in.Shares)
	command.Flags().StringArrayVar(&settings, "set", nil, "set a module setting, as NAME=VALUE; may be repeated")
	command.Flags().StringArrayVar(&bindings, "bind", nil,
		"choose the module and node that provide a required service, as PROVISION=MODULE@NODE; may be repeated")
	command.Flags().StringVar(&in.At, "at", "", "pin the module to the manifest with this digest or digest prefix (see 'mesh builds --module MODULE')")
	command.Flags().BoolVar(&in.Latest, "latest", false, "remove the pin set by --at, so that the module uses its newest manifest")
	command.Flags().BoolVar(&in.Cordoned, "cordoned", false, "assign the module even if the node is cordoned (closed to new assignments)")
	command.Flags().StringArrayVar(&in.Unset, "unset", nil, "name of a setting or binding to reset to its default; may be repeated")
	return command
}

func (a *app) printAssignmentResult(in api.AssignIn, out api.AssignOut) {
	fmt.Fprintf(a.stdout, "%s is assigned to %s; mesh plan shows what a push would change\n", in.Module, in.Node)
	for _, values := range []map[string]string{out.Assignment.Settings, out.Assignment.Bindings} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(a.stdout, "  %s=%s\n", name, values[name])
		}
	}
	if at := out.Assignment.At; at != "" {
		fmt.Fprintf(a.stdout, "  pinned to %s; --latest removes the pin\n", shortID(at))
	}
	for _, note := range out.Notes {
		fmt.Fprintln(a.stdout, "  "+strings.ReplaceAll(note, "\n", "\n  "))
	}
}

// addRequiredNodeFlag adds a --node flag that must be given exactly once.
func addRequiredNodeFlag(command *cobra.Command, node *string) {
	addSingleNodeFlag(command, node, "name of the node (required)")
	requireNodeFlag(command, func() bool { return *node != "" })
}

// addRequiredNodesFlag adds a --node flag that must be given at least once.
func addRequiredNodesFlag(command *cobra.Command, nodes *[]string) {
	command.Flags().StringArrayVar(nodes, "node", nil, "name of the node (required); may be repeated")
	requireNodeFlag(command, func() bool { return len(*nodes) > 0 && !slices.Contains(*nodes, "") })
}

func requireNodeFlag(command *cobra.Command, given func() bool) {
	check := command.Args
	command.Args = func(cmd *cobra.Command, args []string) error {
		if !given() {
			return errors.New("--node is missing")
		}
		return check(cmd, args)
	}
}

// addSingleNodeFlag adds a --node flag that rejects a second value instead of overwriting the first.
func addSingleNodeFlag(command *cobra.Command, node *string, help string) {
	command.Flags().Var((*singleNodeValue)(node), "node", help)
}

type singleNodeValue string

func (n *singleNodeValue) String() string { return string(*n) }
func (n *singleNodeValue) Type() string   { return "string" }

func (n *singleNodeValue) Set(name string) error {
	if *n != "" && string(*n) != name { // shell completion parses the flags twice
		return errors.New("this command accepts only one node")
	}
	*n = singleNodeValue(name)
	return nil
}

func parseNameValuePairs(flag string, texts []string) (map[string]string, error) {
	if len(texts) == 0 {
		return nil, nil
	}
	values := map[string]string{}
	for _, text := range texts {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, usageError("%s %s: expected NAME=VALUE", flag, text)
		}
		values[key] = value
	}
	return values, nil
}

func (a *app) unassignCommand() *cobra.Command {
	in := api.UnassignIn{}
	var nodes []string
	command := &cobra.Command{
		Use:     "unassign MODULE --node NODE…",
		Short:   "Remove a module from the given nodes; takes effect at the next push",
		Example: "  mesh unassign shop --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if err := a.confirm(ctx, fmt.Sprintf("remove %s from %s at the next push?", in.Module, strings.Join(nodes, ", "))); err != nil {
					return err
				}
				for _, in.Node = range nodes {
					if err := a.unassign(ctx, client, in); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	addRequiredNodesFlag(command, &nodes)
	return command
}

func (a *app) unassign(ctx context.Context, client *apiclient.Client, in api.UnassignIn) error {
	out, err := api.AssignmentRemove.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.printResult(out, func() {
		for _, dropped := range out.Dropped {
			fmt.Fprintf(a.stdout, "%s is also unassigned: it was added as a dependency and is no longer needed\n", dropped)
		}
		fmt.Fprintf(a.stdout, "%s is no longer assigned to %s; mesh plan shows what a push would remove\n", in.Module, in.Node)
	})
}
