package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func moveCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	cmd := &cobra.Command{
		Use:   "move --dir DIR --database URL --broker URL --s3 URL --source-repository URL",
		Short: "Move a running mesh to an external database, broker, bucket and git host",
		Long: "Move a running mesh to an external database, broker, bucket and git host.\n\n" +
			"Applications keep running, and nodes stay joined. The command refuses to start unless every node is\n" +
			"applied, and then takes these steps:\n\n" +
			"1. Push Mesh's source, and copy the registry to the bucket. The registry then listens on port 5000.\n" +
			"2. Give every node the new broker's address.\n" +
			"3. Lock the controller and the catalogue out of the old database, and copy it. The CLI is\n" +
			"   unavailable from here until step 4 ends.\n" +
			"4. Restart both on the new servers, and stop the old broker. Nodes keep their passwords.\n\n" +
			"Change nothing meanwhile: the move pushes every pending change without showing a plan. Let backups,\n" +
			"restores and other commands on nodes finish first, because a result that is still in the old broker\n" +
			"is lost and its command times out. Builds are sent again.\n\n" +
			"To resume a failed or interrupted move, run the command with only --dir. Until step 3 has finished,\n" +
			"that repeats the checks, so it may ask you to push nodes first, and you can pass another --database.\n" +
			"Once step 3 has started, use that database for nothing else: a resumed copy overwrites it. The other\n" +
			"addresses cannot change, and no command undoes a move.\n\n" +
			"The old data stays on this machine. A postgres module keeps running, because applications may use\n" +
			"it. The command lists the repositories on the built-in git server; move those to your git host\n" +
			"yourself. See docs/operations/high-availability.md.",
		Example: "  mesh-genesis move --dir /srv/mesh " +
			"--database postgres://mesh@db1,db2,db3/mesh --database-password-file db.password " +
			"--broker amqps://admin@mq1,mq2,mq3 --broker-password-file mq.password " +
			"--s3 https://s3.example.org/mesh --s3-credentials-file s3.env " +
			"--source-repository https://git.example.org/mesh.git --source-token-file git.token",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := in.Move(cmd.Context()); err != nil {
				return err
			}
			fmt.Println("\nnext: mesh control-plane add NODE")
			return nil
		},
	}
	addDirFlag(cmd, &in.Dir)
	in.External.AddInstallerFlags(cmd.Flags())
	return cmd
}
