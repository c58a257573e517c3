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
			"compile one, is not imported.\n\n" +
			"With --apply, the command continues with these steps. It prints each mesh command that it runs, and\n" +
			"stops at the first failure; run it again to continue.\n\n" +
			"1. Stop if a node of the control plane is unreachable or suspended, or a module to upgrade is pinned.\n" +
			"   Back up the mesh, if backups are scheduled.\n" +
			"2. If the mesh's Go is older than the release's, give the new one to the builders of this machine's\n" +
			"   architecture.\n" +
			"3. Build the controller, catalogue, builder and host from the release's programs. A module with changed\n" +
			"   source, plugins or a node of another architecture is compiled, which takes several minutes.\n" +
			"4. Deploy the catalogue, controller and builder. A single controller is briefly unreachable.\n" +
			"5. Give the module registry, if it is assigned, the release's program.\n" +
			"6. Give the first node the module host, and deploy that in batches of 10%.\n" +
			"7. With --all, deploy the modules that applications use, such as postgres and ingress. This restarts\n" +
			"   the servers that have changed, within their major versions.\n\n" +
			"It ends with a list of what it left: nodes that are unreachable, suspended or without the module\n" +
			"host, and modules that it did not deploy.",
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
			fmt.Println("\nnext: mesh repo refresh; mesh build controller catalogue builder host; mesh push --behind")
			return nil
		},
	}
	addDirFlag(cmd, &in.Dir)
	addReleaseFlags(cmd, in)
	cmd.Flags().BoolVar(&apply, "apply", false, "after the import, build the release and roll it out")
	cmd.Flags().BoolVar(&in.UpgradeAll, "all", false, "with --apply, also deploy the modules that applications use, such as postgres and ingress")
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
