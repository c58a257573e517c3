package machines

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func pluginCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "plugin", Short: "List the controller's plugins, which mesh-genesis adds and removes"}
	root.AddCommand(&cobra.Command{
		Use:     "ls",
		Short:   "List the plugins that the controller has or should have",
		Example: "  mesh plugin ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.PluginList, api.None{}, func(out api.Plugins) { printPlugins(a, out) })
		},
	}, &cobra.Command{
		Use:   "forget ID",
		Short: "Allow the controller to start without a plugin",
		Long: "Allow the controller to start without a plugin that is missing, or that is in a fork's main.go. This\n" +
			"stops nothing, and lasts until a new build starts with the plugin. To remove an added plugin, run\n" +
			"'mesh-genesis plugin rm' instead.",
		Example: "  mesh plugin forget racks",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "allow the controller to run without the plugin "+args[0]+" and its rules?",
				func(ctx context.Context, client *apiclient.Client) error {
					_, err := api.PluginForget.Do(ctx, client, api.PluginRef{ID: args[0]})
					return err
				}, "the controller may start without %s; if you added it, upgrades keep it until mesh-genesis plugin rm", args[0])
		},
	})
	return root
}

func printPlugins(a *cli.App, out api.Plugins) {
	rows := [][]string{}
	for _, p := range out.Plugins {
		state, source := "running", "main.go"
		if p.Source != "" {
			source = fmt.Sprintf("added %.12s", strings.TrimPrefix(p.Source, "sha256:"))
		}
		if !p.Loaded {
			state, source = "missing", ""
		} else if !p.Required {
			state = "running, forgotten"
		}
		rows = append(rows, []string{p.ID, state, cli.OrDash(source), cli.OrDash(strings.Join(p.Parts, ", "))})
	}
	cli.PrintTable(a.Stdout, "the controller has no plugins", []string{"PLUGIN", "STATE", "SOURCE", "PARTS"}, rows)
}
