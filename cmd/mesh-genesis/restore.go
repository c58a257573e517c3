package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

func restoreCommand() *cobra.Command {
	r := &genesis.Restorer{Out: os.Stdout, Marks: true}
	var keyFiles []string
	var newKeys newKeysFlags
	var fromWorkstation bool
	cmd := &cobra.Command{
		Use:   "restore --dir DIR (--from TARGET | --file BACKUP) --key-file KEY",
		Short: "Recover a mesh from a backup on a fresh machine",
		Long: "Recover a mesh from a backup on a fresh machine. The control plane then runs this release, whichever\n" +
			"wrote the backup. From a workstation, 'mesh setup --recover' runs this command for you.\n\n" +
			"With --from, the command also brings back each module of the lost first node, with its deployed\n" +
			"version and its data, and resumes the backups. It builds no application and runs no release job. For\n" +
			"an S3 target, pass --s3-credentials-file. See docs/operations/recovery.md.\n\n" +
			"The key, the whole file, the directory and the ports are checked before anything changes, and the\n" +
			"command refuses while the old controller responds. To resume an interrupted recovery, run the command\n" +
			"again with the same file. The mesh and its first node keep their names, even if that node had been\n" +
			"removed. Releases that were unfinished at the backup are marked as failed. See\n" +
			"docs/operations/backup.md for what --file leaves out.\n\n" +
			"A mesh on external servers uses those that the backup names, unless you pass others. The database\n" +
			"must be empty.\n\n" +
			"If the backup lacks a plugin's migrations, the command stops and asks for --plugin-migrations or\n" +
			"--discard-plugin. The first reads the files NNNN_slug.sql from DIR. For a migration written in Go,\n" +
			"supply its DDL as NNNN_slug.func.sql, which may be empty. Release 0.1's backups cover only the\n" +
			"schemas mesh and catalogue, and have no migration checksums. A wrong file is therefore detected only\n" +
			"when the controller starts: uninstall, then recover with the right one.",
		Example: "  mesh-genesis restore --dir /srv/mesh --from /mnt/backups --key-file recovery.key --address 10.0.0.7\n" +
			"  mesh-genesis restore --dir /srv/mesh --file mesh.backup --key-file recovery.key",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if fromWorkstation {
				r.Out = os.Stderr
				return r.RunStage(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
			}
			if r.NewKeys, err = newKeys.options(); err != nil {
				return err
			}
			if r.NewKeys != nil && r.NewKeys.KeyFile == "" {
				return errors.New("--new-keys also replaces the recovery key: name a file for the new one with --new-key-file")
			}
			var keys []backupfile.Key
			for _, name := range keyFiles {
				key, err := backupfile.ReadKeyFile(name, cmd.InOrStdin())
				if err != nil {
					return err
				}
				keys = append(keys, key)
			}
			r.Key = keys[0] // the flag is required
			r.OtherKeys = keys[1:]
			if err := r.Restore(cmd.Context()); err != nil {
				return err
			}
			if r.NewKeys == nil {
				return nil
			}
			return awaitNewCredentials(cmd.Context(), r.Dir)
		},
	}
	addInstallerFlags(cmd, &r.Installer)
	newKeys.addTo(cmd)
	for _, name := range []string{"mesh", "node"} { // hide these flags, because the mesh and node names come from the backup
		_ = cmd.Flags().MarkHidden(name)
	}
	cmd.Flags().Lookup("engine").Usage = "the container engine's socket (default: unix:///var/run/docker.sock, or else Podman's)"
	cmd.Flags().Lookup("address").Usage = "IP address at which containers and other machines reach this machine " +
		"(default: the address saved in the backup, if this machine has that address)"
	cmd.Flags().StringVar(&r.From, "from", "", "backup target: the directory or S3 URL that 'mesh backup target' was given")
	cmd.Flags().StringVar(&r.BackupID, "backup", "", "`ID` of the mesh's backup at the target, from 'mesh backup fetch' (default: the newest)")
	cmd.Flags().StringSliceVar(&r.Lost, "lost", nil, "another `NODE` that was lost, whose replacement gets its modules and data; may be repeated")
	cmd.Flags().BoolVar(&r.Rehearse, "rehearse", false,
		"with --from, recover a copy beside the running mesh; it only reads the target, and this machine loses its outbound network")
	cmd.Flags().StringVar(&r.File, "file", "", "backup file written by 'mesh backup'")
	cmd.Flags().StringArrayVar(&keyFiles, "key-file", nil,
		"`FILE` with the recovery key from 'mesh backup key', or - for standard input; repeat it if the key was replaced")
	cmd.Flags().StringToStringVar(&r.Plugins.Migrations, "plugin-migrations", nil,
		"directory with a controller plugin's SQL migrations, as `PLUGIN=DIR`; needed if the backup lacks them; may be repeated")
	cmd.Flags().Lookup("plugin-migrations").DefValue = "" // hides "(default [])"
	cmd.Flags().StringSliceVar(&r.Plugins.Discard, "discard-plugin", nil,
		"name of a controller `PLUGIN` whose database tables should not be restored; may be repeated")
	cmd.Flags().BoolVar(&fromWorkstation, "from-workstation", false, "for mesh setup, whose request on standard input has the key and the target")
	_ = cmd.Flags().MarkHidden("from-workstation")
	cmd.MarkFlagsOneRequired("from", "file")
	_ = cmd.MarkFlagRequired("key-file")
	return cmd
}
