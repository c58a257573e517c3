package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func pluginCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	_, in.Carried, _ = defaultReleasePaths()
	root := &cobra.Command{Use: "plugin", Short: "Add and remove the controller's plugins"}
	root.AddCommand(&cobra.Command{
		Use:   "add PATH --dir DIR",
		Short: "Add the plugin in a directory to the controller, or update it",
		Long: "Compile the Go package in PATH into the controller, and deploy that with its pending settings. The\n" +
			"source is stored, so upgrades and restores keep the plugin. After a failure, the controller has its\n" +
			"previous plugins. After an interruption, repeat the command. 'mesh plugin ls' lists the plugins.",
		Example: "  mesh-genesis plugin add ./racks --dir /srv/mesh",
		RunE:    func(cmd *cobra.Command, args []string) error { return in.AddPlugin(cmd.Context(), args[0]) },
	}, &cobra.Command{
		Use:     "rm ID --dir DIR",
		Aliases: []string{"remove"},
		Short:   "Remove an added plugin from the controller, and keep its tables",
		Example: "  mesh-genesis plugin rm racks --dir /srv/mesh",
		RunE:    func(cmd *cobra.Command, args []string) error { return in.RemovePlugin(cmd.Context(), args[0]) },
	})
	for _, cmd := range root.Commands() {
		addDirFlag(cmd, &in.Dir)
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			return errors.Join(cobra.ExactArgs(1)(cmd, args), checkRequiredFlags(cmd, nil))
		}
	}
	return root
}
