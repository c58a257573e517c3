package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func upgradeServersCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	_, in.Carried, _ = defaultReleasePaths()
	var options genesis.ServerOptions
	cmd := &cobra.Command{
		Use:   "upgrade-servers --dir DIR [MODULE…]",
		Short: "Upgrade the databases and the broker to this release's major versions",
		Long: "Upgrade postgres, mesh-mysql, mesh-redis and broker, or the named ones, after 'upgrade --apply'. A module\n" +
			"that runs nowhere, including postgres-cluster, gets the new version for its next deploy.\n\n" +
			"Each database server is down while its own tools convert a copy of its data, and restarts before and\n" +
			"after that. The old data is retained. The broker starts empty, and the controller refills it. After\n" +
			"a failure or an interruption, the old or the new server runs; repeat the command to continue.",
		Example: "  mesh-genesis upgrade-servers --dir /srv/mesh\n" +
			"  mesh-genesis upgrade-servers --dir /srv/mesh postgres --delete-old-data",
		Args: func(cmd *cobra.Command, _ []string) error { return checkRequiredFlags(cmd, nil) },
		RunE: func(cmd *cobra.Command, modules []string) error {
			return in.UpgradeServers(cmd.Context(), options, modules...)
		},
	}
	addDirFlag(cmd, &in.Dir)
	flags := cmd.Flags()
	flags.BoolVar(&options.Revert, "revert", false, "return the named modules to the version and the data from before their upgrade")
	flags.BoolVar(&options.DiscardWrites, "discard-writes", false, "with --revert, accept that applications lose their writes since the upgrade")
	flags.BoolVar(&options.DeleteOldData, "delete-old-data", false, "delete the retained data of the named modules, after which they cannot be reverted")
	return cmd
}

func convertDataCommand() *cobra.Command {
	return &cobra.Command{
		Use: genesis.ConvertDataCommand, Short: "Convert a server's data inside its container", Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return genesis.ConvertData(cmd.Context(), args, os.Stdout)
		},
	}
}
