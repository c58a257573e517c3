package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func repairCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	var options genesis.RepairOptions
	var newKeys newKeysFlags
	var yes, fromWorkstation bool
	cmd := &cobra.Command{
		Use:   "repair --dir DIR",
		Short: "Restore access after a full disk, a lost token or a new IP address, or replace stolen keys",
		Long: "Restore access to the mesh on this machine. Run it as root. It changes only what is broken, and\n" +
			"resumes if it was interrupted.\n\n" +
			"1. If the disk is full, release the reserve and delete caches.\n" +
			"2. Start the host if it is stopped, and wait for the controller.\n" +
			"3. If operator.json does not work, write a token of the administrator root@NODE to it.\n" +
			"4. If the machine has lost the mesh's address, or with --address, move the mesh to the new one.\n" +
			"   This restarts the servers, and the modules that use the address or a database.\n" +
			"5. With --new-keys, replace every key and password of the mesh. Each other node must then rejoin.",
		Example: "  mesh-genesis repair --dir /srv/mesh\n  mesh-genesis repair --dir /srv/mesh --address 10.0.0.9\n" +
			"  mesh-genesis repair --dir /srv/mesh --new-keys --new-key-file recovery-2.key",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if options.NewKeys, err = newKeys.options(); err != nil {
				return err
			}
			switch {
			case options.NewKeys == nil:
				return in.Repair(cmd.Context(), options)
			case fromWorkstation:
				options.NewKeys.DerivedKey = cmd.InOrStdin()
				return in.Repair(cmd.Context(), options)
			case !yes:
				options.NewKeys.Confirm = confirmNewKeys
			}
			if err := in.Repair(cmd.Context(), options); err != nil {
				return err
			}
			return awaitNewCredentials(cmd.Context(), in.Dir)
		},
	}
	newKeys.addTo(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before --new-keys")
	cmd.Flags().BoolVar(&fromWorkstation, "from-workstation", false, "for mesh setup, which confirms, waits for the modules, and holds the new recovery key")
	_ = cmd.Flags().MarkHidden("from-workstation")
	addDirFlag(cmd, &in.Dir)
	cmd.Flags().StringVar(&in.Address, "address", "", "IP address to move the mesh to (default: that of the default route, if the mesh's own is lost)")
	cmd.Flags().StringVar(&in.PublicAddress, "public-address", "", "new IP address or host name that 1:1 NAT maps to this machine")
	cmd.Flags().BoolVar(&options.PushPending, "push-pending", false, "let a change of address also deploy this node's pending changes")
	return cmd
}
