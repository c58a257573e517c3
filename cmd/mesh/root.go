package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/access"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/change"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/data"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/fleet"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/inspect"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/loop"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/machines"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/modules"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/services"
)

func rootCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:           "mesh",
		Short:         "Inspect, build and deploy the modules that run on a mesh of machines",
		Long:          "Inspect, build and deploy the modules that run on a mesh of machines.\n\n" + cli.ExitHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       version,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.ContextPath, "context", "",
		"context file, or name from 'mesh setup' (default: $MESH_CONTEXT, ~/.config/mesh/context.json, or the first mesh that you set up)")
	flags.StringVarP(&a.Output, "output", "o", "table", "output format: table or json; 'mesh graph' accepts text, dot, mermaid or json")
	flags.DurationVar(&a.Timeout, "timeout", 15*time.Minute, "maximum time to wait for the command to finish")
	flags.BoolVarP(&a.Yes, "yes", "y", false, "skip confirmation prompts")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return cmdline.FlagError(a, cmd, err) })
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.SetCommandName(cmd)
		return a.CheckOutputFormat(cmd)
	}
	root.AddGroup(
		&cobra.Group{ID: "loop", Title: "The loop, and its short forms:"},
		&cobra.Group{ID: "look", Title: "Inspect:"}, &cobra.Group{ID: "change", Title: "Change a module:"},
		&cobra.Group{ID: "data", Title: "Data:"}, &cobra.Group{ID: "fleet", Title: "Fleet:"}, &cobra.Group{ID: "services", Title: "The mesh's services:"},
		&cobra.Group{ID: "machines", Title: "Machines:"}, &cobra.Group{ID: "modules", Title: "Modules:"},
		&cobra.Group{ID: "people", Title: "Access control:"})
	add := func(group string, commands []*cobra.Command) {
		for _, command := range commands {
			command.GroupID = group
			root.AddCommand(command)
		}
	}
	add("loop", loop.Commands(a))
	add("look", inspect.Commands(a))
	add("change", change.Commands(a))
	add("data", data.Commands(a))
	add("fleet", fleet.Commands(a))
	add("services", services.Commands(a))
	add("people", access.Commands(a))
	add("machines", machines.Commands(a))
	add("modules", modules.Commands(a))
	root.AddCommand(versionCommand(a))
	root.InitDefaultCompletionCmd()
	addShortHelp(root)
	cmdline.RefuseSecretValueInArgs(root)
	cmdline.DefaultToLocalModule(a, root)
	cmdline.TreatArgErrorsAsUsageErrors(a, root)
	return root
}
