package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func upgradeCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	var apply bool
	cmd := &cobra.Command{
		Use:   "upgrade --dir DIR [--apply]",
		Short: "Upgrade a running mesh to this release of Mesh",
		Long: "Import this release's images and source into a running mesh. With --apply, also build it, and roll out the\n" +
			"control plane one node at a time and then the hosts. Without --apply, no node changes until you build and push.",
		Example: "  mesh-genesis upgrade --dir /srv/mesh --apply",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if apply {
				return in.ApplyUpgrade(cmd.Context())
			}
			if err := in.Upgrade(cmd.Context()); err != nil {
				return err
			}
			fmt.Println("\nnext: mesh repo refresh; mesh build controller catalogue builder host; mesh push --behind")
			return nil
		},
	}
	addDirFlag(cmd, &in.Dir)
	addReleaseFlags(cmd, in)
	cmd.Flags().BoolVar(&apply, "apply", false, "after the import, build the release and roll it out")
	return cmd
}

// addReleaseFlags adds the flags that locate a release's source and images.
func addReleaseFlags(cmd *cobra.Command, in *genesis.Installer) {
	flags := cmd.Flags()
	_, carried, source := defaultReleasePaths()
	flags.StringVar(&in.Source, "source", source,
		"path or git URL of Mesh's source code (default: the source shipped with the installer, or else the current directory)")
	flags.StringVar(&in.Carried, "carried", carried,
		"directory of prebuilt images from 'make carried'; also caches images assembled locally (default: carried/ next to this executable, or else in --dir)")
	flags.StringSliceVar(&in.Toolchains, "toolchains", nil,
		"additional languages (node, python, rust) for which to assemble toolchain images from this machine's packages")
	// Hide these defaults from help and man pages, because they depend on this executable's location.
	flags.Lookup("source").DefValue, flags.Lookup("carried").DefValue = "", ""
}
