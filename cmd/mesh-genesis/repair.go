package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func repairCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	var options genesis.RepairOptions
	cmd := &cobra.Command{
		Use:   "repair --dir DIR",
		Short: "Restore access after a full disk, a lost or replaced token, or a new IP address",
		Long: "Restore access to the mesh on this machine. Run it as root. It changes only what is broken, and\n" +
			"resumes if it was interrupted.\n\n" +
			"1. If the disk is full, release the reserve and delete caches.\n" +
			"2. Start the host if it is stopped, and wait for the controller.\n" +
			"3. If operator.json does not work, write a token of the administrator root@NODE to it.\n" +
			"4. If the machine has lost the mesh's address, or with --address, move the mesh to the new one.\n" +
			"   This restarts the servers, and the modules that use the address or a database.",
		Example: "  mesh-genesis repair --dir /srv/mesh\n  mesh-genesis repair --dir /srv/mesh --address 10.0.0.9",
		RunE:    func(cmd *cobra.Command, _ []string) error { return in.Repair(cmd.Context(), options) },
	}
	addDirFlag(cmd, &in.Dir)
	cmd.Flags().StringVar(&in.Address, "address", "", "IP address to move the mesh to (default: that of the default route, if the mesh's own is lost)")
	cmd.Flags().StringVar(&in.PublicAddress, "public-address", "", "new IP address or host name that 1:1 NAT maps to this machine")
	cmd.Flags().BoolVar(&options.PushPending, "push-pending", false, "let a change of address also deploy this node's pending changes")
	return cmd
}
