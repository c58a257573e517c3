package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/genesis"
)

func upgradeCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	var apply bool
	cmd := &cobra.Command{
		Use:   "upgrade --dir DIR [--apply [--all]]",
		Short: "Upgrade a running mesh to this release of Mesh",
		Long: "Import this release's images into a running mesh's registry, and its source into the repository that\n" +
			"the mesh watches. This changes no node, and is safe to repeat. From a checkout, the first run on a\n" +
			"machine compiles BuildKit, which takes several minutes. A release that would lose a plugin, or cannot\n" +
			"compile one, is not imported. Neither is one for a mesh from before release 0.6.\n\n" +
			"With --apply, the command continues with these steps. It prints each mesh command that it runs, and\n" +
			"stops at the first failure; run it again to continue.\n\n" +
			"1. Stop if a module to upgrade is pinned or on a suspended node, or if no builder is reachable.\n" +
			"   Back up the mesh, if backups are scheduled.\n" +
			"2. If the mesh's Go is older than the release's, give the new one to the builders of this machine's\n" +
			"   architecture.\n" +
			"3. Give every node the module host. Build the controller, catalogue, builder, host and ingress from the\n" +
			"   release's programs. A module with changed source, plugins or a node of another architecture is\n" +
			"   compiled, which takes several minutes.\n" +
			"4. Deploy the catalogue, controller and builder. A single controller is briefly unreachable.\n" +
			"5. Deploy the host in batches of 10%. An unreachable node gets it when it returns.\n" +
			"6. Deploy the registry and the ingress, if they are assigned. The ingress hands its connections over.\n" +
			"7. With --all, deploy the modules that applications use, such as postgres. This restarts the servers\n" +
			"   that have changed, within their major versions.\n\n" +
			"It ends with a list of the nodes and modules that it left.",
		Example: "  mesh-genesis upgrade --dir /srv/mesh --apply",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if apply {
				return in.ApplyUpgrade(cmd.Context())
			}
			if in.UpgradeAll {
				return errors.New("--all requires --apply")
			}
			if err := in.Upgrade(cmd.Context()); err != nil {
				return err
			}
			fmt.Println("\nnext: repeat the command with --apply")
			return nil
		},
	}
	addDirFlag(cmd, &in.Dir)
	addReleaseFlags(cmd, in)
	cmd.Flags().BoolVar(&apply, "apply", false, "after the import, build the release and roll it out")
	cmd.Flags().BoolVar(&in.UpgradeAll, "all", false, "with --apply, also deploy the modules that applications use, such as postgres")
	cmd.Flags().StringArrayVar(&in.UpgradePlugins, "plugin", nil, "directory with a plugin's source for this release, which replaces the stored one; may be repeated")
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
	flags.StringVar(&in.ReleaseURL, "release-url", "",
		"URL of this release's files, from which Go and the optional images are downloaded (default: the one that install.sh used)")
	flags.StringSliceVar(&in.Toolchains, "toolchains", nil,
		"additional languages (node, python, rust) for which to assemble toolchain images from this machine's packages")
	// Hide these defaults from help and man pages, because they depend on this executable's location.
	flags.Lookup("source").DefValue, flags.Lookup("carried").DefValue = "", ""
}
