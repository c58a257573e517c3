// Command mesh-genesis installs, upgrades, recovers and uninstalls a mesh on its first machine.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/internal/acmeoffer"
	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/flaghelp"
)

func main() {
	syscall.Umask(0o022) // service accounts must be able to read the installed files, even if the shell's umask is strict
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // let a second signal kill the process
	if err := flaghelp.Install(rootCommand()).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-genesis:", err)
		os.Exit(1)
	}
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "mesh-genesis",
		Short:         "Install and maintain a mesh on its first machine",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(preflightCommand(), installCommand(), upgradeCommand(), statusCommand(), verifyCommand(), renewCommand(),
		uninstallCommand(), restoreCommand(), moveCommand(), repairCommand(), assembleSourceCommand())
	for _, cmd := range root.Commands() {
		cmd.Args = checkRequiredFlags
	}
	root.AddCommand(upgradeServersCommand(), pluginCommand(), convertDataCommand()) // these take arguments
	return root
}

// checkRequiredFlags rejects positional arguments, and required flags that are missing or empty. Empty values
// are rejected because --dir "$UNSET" would otherwise select the current directory.
func checkRequiredFlags(cmd *cobra.Command, args []string) error {
	missing := ""
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if _, required := flag.Annotations[cobra.BashCompOneRequiredFlag]; required && flag.Value.String() == "" && missing == "" {
			missing = flag.Name
		}
	})
	if missing != "" {
		return fmt.Errorf("%s: --%s is missing\nusage: %s", cmd.Name(), missing, cmd.UseLine())
	}
	return cobra.NoArgs(cmd, args)
}

func installCommand() *cobra.Command {
	var certificates acmeoffer.Offer
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	cmd := &cobra.Command{
		Use:   "install --dir DIR",
		Short: "Install a mesh on this machine, or resume an interrupted installation",
		Long: "Install a mesh on this machine, or resume an interrupted installation. On an installed mesh, the\n" +
			"command recreates only what is missing, and needs neither the broker nor the controller.\n\n" +
			"Each external server is optional: --database alone uses a managed database, and the other servers\n" +
			"then run as containers. Their host names must resolve in DNS and match their certificates. A\n" +
			"database, broker or bucket prefix that another mesh uses is refused. Mesh's source is pushed to the\n" +
			"branch main of --source-repository, whose history is never rewritten. These options are saved, so\n" +
			"status, upgrade and a repeated install need none. uninstall leaves the external data in place.\n\n" +
			"HTTPS_PROXY, HTTP_PROXY, NO_PROXY, SSL_CERT_FILE, GOPROXY, GOPRIVATE and PIP_INDEX_URL give the\n" +
			"initial values of the corresponding settings.",
		Example: "  mesh-genesis install --dir /srv/mesh --address 10.0.0.5",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := installWithCertificates(cmd.Context(), in, &certificates); err != nil {
				return err
			}
			fmt.Printf("\nnext: export MESH_CONTEXT=%s; %s status\n", filepath.Join(in.Dir, "operator.json"), filepath.Join(in.Programs, "mesh"))
			return nil
		},
	}
	cmd.Flags().StringVar(&in.PrivateRange, "private-range", "",
		"IPv4 network, /16 or larger, for the private network's addresses (default 100.80.0.0/12, which conflicts with Tailscale)")
	cmd.Flags().StringVar(&in.Domain, "domain", "", "domain under which modules get their default host names, such as example.org (default localhost)")
	certificates.AddFlags(cmd.Flags())
	addInstallerFlags(cmd, in)
	addFoundationFlag(cmd, in)
	return cmd
}

func addFoundationFlag(cmd *cobra.Command, in *genesis.Installer) {
	cmd.Flags().StringVar(&in.Foundation, "foundation", "",
		"how to run PostgreSQL, the broker and the registry: "+genesis.FoundationProcesses+" (installed from this machine's packages) or "+
			genesis.FoundationContainers+" (default "+genesis.FoundationContainers+" if the installer includes their images, else "+genesis.FoundationProcesses+")")
}

// addDirFlag adds the required --dir flag, which selects an existing installation.
func addDirFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", "", "directory that the mesh is installed in")
	_ = cmd.MarkFlagRequired("dir")
}

func preflightCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout}
	cmd := &cobra.Command{
		Use:     "preflight --dir DIR",
		Short:   "Check that this machine meets the installation requirements, without changing it",
		Example: "  mesh-genesis preflight --dir /srv/mesh --address 10.0.0.5",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			checks, err := in.Preflight(cmd.Context())
			if err != nil {
				return err
			}
			failed := 0
			for _, check := range checks {
				fmt.Println(check)
				if check.Level == genesis.Fail {
					failed++
				}
			}
			if failed > 0 {
				return fmt.Errorf("preflight: %d of %d checks failed", failed, len(checks))
			}
			return nil
		},
	}
	addInstallerFlags(cmd, in)
	addFoundationFlag(cmd, in)
	return cmd
}

func statusCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:     "status --dir DIR",
		Short:   "Show how far the installation has progressed, its services and file paths, and what to do next",
		Example: "  mesh-genesis status --dir /srv/mesh",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return genesis.Status(cmd.Context(), dir, os.Stdout) },
	}
	addDirFlag(cmd, &dir)
	return cmd
}

func addInstallerFlags(cmd *cobra.Command, in *genesis.Installer) {
	flags := cmd.Flags()
	flags.StringVar(&in.Dir, "dir", "", "directory to install into")
	flags.StringVar(&in.Mesh, "mesh", "", "name of the new mesh (default \"mesh\")")
	flags.StringVar(&in.Node, "node", "", "node name for this machine (default \"n1\")")
	flags.StringVar(&in.Address, "address", "",
		"IP address at which containers and other machines reach this machine (default: its address on the container engine's bridge network)")
	flags.StringVar(&in.PublicAddress, "public-address", "",
		"IP address or host name that 1:1 NAT maps to --address, which then defaults to the address of the default route")
	flags.StringVar(&in.Engine, "engine", "",
		"the container engine's socket, or none for a trial without containers (default: unix:///var/run/docker.sock, or else Podman's)")
	flags.BoolVar(&in.Offline, "offline", false,
		"use images assembled from local packages in place of public ones such as busybox:1.35 (implied by a directory from make carried)")
	programs, _, _ := defaultReleasePaths()
	flags.StringVar(&in.Programs, "programs", programs, "directory that contains the Mesh binaries (default: the directory of this executable)")
	flags.Lookup("programs").DefValue = "" // hide the default from help and man pages, because it depends on this executable's location
	addReleaseFlags(cmd, in)
	in.External.AddInstallerFlags(cmd.Flags())
	_ = cmd.MarkFlagRequired("dir")
}

// defaultReleasePaths returns the directories that hold Mesh's binaries, bundled images and source. It
// locates them from this executable's path, assuming the layout that `make carried` produces.
func defaultReleasePaths() (programs, carried, source string) {
	source = "."
	self, err := os.Executable()
	if err != nil {
		return "bin", "", source
	}
	programs = filepath.Dir(self)
	if at := filepath.Join(programs, "carried"); isDirectory(at) {
		carried, source = at, filepath.Join(at, "source.git")
	}
	return programs, carried, source
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func verifyCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:     "verify --dir DIR",
		Short:   "Verify that the control plane runs images from the mesh's own registry",
		Example: "  mesh-genesis verify --dir /srv/mesh",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return genesis.Verify(cmd.Context(), dir, os.Stdout) },
	}
	addDirFlag(cmd, &dir)
	return cmd
}

func renewCommand() *cobra.Command {
	var dir string
	var keep bool
	cmd := &cobra.Command{
		Use:     "renew --dir DIR",
		Short:   "Renew expiring certificates of the registry, PostgreSQL and the broker",
		Example: "  mesh-genesis renew --dir /srv/mesh",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep {
				genesis.KeepRenewing(cmd.Context(), dir, os.Stdout)
				return nil
			}
			return genesis.Renew(cmd.Context(), dir, time.Now(), os.Stdout)
		},
	}
	addDirFlag(cmd, &dir)
	cmd.Flags().BoolVar(&keep, "keep", false, "keep running, and renew each certificate before it expires")
	return cmd
}

func uninstallCommand() *cobra.Command {
	var dir string
	var yes, keep bool
	cmd := &cobra.Command{
		Use:     "uninstall --dir DIR --yes | --keep-data",
		Short:   "Stop the mesh installed on this machine and remove it",
		Example: "  mesh-genesis uninstall --dir /srv/mesh --keep-data\n  mesh-genesis uninstall --dir /srv/mesh --yes",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep {
				return genesis.UninstallKeepingData(cmd.Context(), dir, os.Stdout)
			}
			if !yes {
				return errors.New("uninstall deletes the mesh and its data; confirm with --yes, or use --keep-data")
			}
			return genesis.Uninstall(cmd.Context(), dir, os.Stdout)
		},
	}
	addDirFlag(cmd, &dir)
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm the permanent deletion of the mesh's data")
	cmd.Flags().BoolVar(&keep, "keep-data", false, "keep the mesh's data and keys, so that a later installation in the same directory can reuse them")
	return cmd
}

func assembleSourceCommand() *cobra.Command {
	var checkout, out string
	var without []string
	cmd := &cobra.Command{
		Use:     "source --out BARE",
		Short:   "Assemble the git repository that Mesh's own modules are built from",
		Example: "  mesh-genesis source --source . --out /srv/git/mesh.git",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Import the bundled images before committing: the new source may reference images that the
			// installed mesh does not have yet.
			if dir, ok := genesis.InstallationOf(out); ok {
				if err := (&genesis.Installer{Dir: dir, Out: os.Stderr}).ImportImages(cmd.Context()); err != nil {
					return err
				}
			}
			commit, err := genesis.AssembleSource(cmd.Context(), checkout, out, without...)
			if err != nil {
				return err
			}
			fmt.Println(commit)
			return nil
		},
	}
	cmd.Flags().StringVar(&checkout, "source", ".", "path of the Mesh source checkout")
	cmd.Flags().StringVar(&out, "out", "", "bare Git repository that receives a commit with the source of Mesh's own modules; created if missing")
	cmd.Flags().StringSliceVar(&without, "without", nil, "comma-separated Mesh modules to leave out of the repository")
	_ = cmd.MarkFlagRequired("out")
	return cmd
}
