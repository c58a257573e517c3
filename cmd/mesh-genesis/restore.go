package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

func restoreCommand() *cobra.Command {
	r := &genesis.Restorer{Installer: genesis.Installer{Out: os.Stdout, Marks: true}}
	var key string
	cmd := &cobra.Command{
		Use:   "restore --dir DIR --file BACKUP --key-file KEY",
		Short: "Restore a mesh from a backup onto a fresh machine",
		Long: "Restore a mesh from a backup onto a fresh machine.\n\n" +
			"The backup is verified first: nothing changes if the key is wrong or the file is damaged or\n" +
			"truncated. To resume an interrupted restore, run the command again with the same file. The mesh\n" +
			"and its first node keep their names. See docs/operations/backup.md for what a backup excludes.",
		Example: "  mesh-genesis restore --dir /srv/mesh --file mesh.backup --key-file recovery.key",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if r.Key, err = archive.ReadKeyFile(key, cmd.InOrStdin()); err != nil {
				return err
			}
			return r.Restore(cmd.Context())
		},
	}
	addInstallerFlags(cmd, &r.Installer)
	for _, name := range []string{"mesh", "node"} { // hide these flags, because the mesh and node names come from the backup
		_ = cmd.Flags().MarkHidden(name)
	}
	cmd.Flags().Lookup("address").Usage = "IP address at which containers and other machines reach this machine " +
		"(default: the address saved in the backup, if this machine has that address)"
	cmd.Flags().StringVar(&r.File, "file", "", "backup file written by 'mesh backup'")
	cmd.Flags().StringVar(&key, "key-file", "", "file with the recovery key from 'mesh backup key'; use - for standard input")
	cmd.Flags().StringToStringVar(&r.Plugins.Migrations, "plugin-migrations", nil,
		"directory with a controller plugin's SQL migrations, as `PLUGIN=DIR`; needed if the backup lacks them; may be repeated")
	cmd.Flags().Lookup("plugin-migrations").DefValue = "" // hides "(default [])"
	cmd.Flags().StringSliceVar(&r.Plugins.Discard, "discard-plugin", nil,
		"name of a controller `PLUGIN` whose database tables should not be restored; may be repeated")
	_ = cmd.MarkFlagRequired("file")
	_ = cmd.MarkFlagRequired("key-file")
	return cmd
}
