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
			"Applications keep running, and nodes stay joined. The control plane is unavailable while its\n" +
			"database is copied. The old data stays on this machine. To resume an interrupted move, run the\n" +
			"command again. See docs/operations/high-availability.md.",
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
