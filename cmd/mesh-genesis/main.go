// Command mesh-genesis takes a bare machine to a running mesh, and takes it away again.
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

	"github.com/mesh-control/mesh/genesis"
)

func main() {
	syscall.Umask(0o022) // accounts of their own reach what is made here, also from the shell in which a key was just kept
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // the second one ends what did not heed the first
	if err := command().ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-genesis:", err)
		os.Exit(1)
	}
}

func command() *cobra.Command {
	root := &cobra.Command{
		Use: "mesh-genesis", Short: "From a bare machine to a mesh, and back", SilenceUsage: true, SilenceErrors: true,
	}
	root.AddCommand(preflightCommand(), installCommand(), upgradeCommand(), statusCommand(), verifyCommand(), renewCommand(), uninstallCommand(), restoreCommand(), sourceCommand())
	for _, cmd := range root.Commands() {
		cmd.Args = complete
	}
	return root
}

// complete says which flag is missing, and how the command is used. One that is given and empty, as by a
// variable that is not set, is missing: an empty directory would be the one that somebody stands in.
func complete(cmd *cobra.Command, args []string) error {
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
	in := &genesis.Installer{Out: os.Stdout, Marks: true}
	cmd := &cobra.Command{
		Use: "install --dir DIR", Short: "Raise a mesh; safe to run again after any end", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := in.Install(cmd.Context()); err != nil {
				return err
			}
			fmt.Printf("\nnext: export MESH_CONTEXT=%s; %s status\n", filepath.Join(in.Dir, "operator.json"), filepath.Join(in.Programs, "mesh"))
			return nil
		},
	}
	installerFlags(cmd, in)
	foundationFlag(cmd, in)
	return cmd
}

func foundationFlag(cmd *cobra.Command, in *genesis.Installer) {
	cmd.Flags().StringVar(&in.Foundation, "foundation", "", "what PostgreSQL, broker and registry run as: "+genesis.FoundationProcesses+" of this machine's packages, or "+
		genesis.FoundationContainers+" (default "+genesis.FoundationContainers+" where their images were carried, else "+genesis.FoundationProcesses+")")
}

// directoryFlag has a command ask for the directory of an installation that is there.
func directoryFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", "", "directory of the installation")
	_ = cmd.MarkFlagRequired("dir")
}

func preflightCommand() *cobra.Command {
	in := &genesis.Installer{Out: os.Stdout}
	cmd := &cobra.Command{
		Use: "preflight --dir DIR", Short: "Say whether install can succeed here, and change nothing", Args: cobra.NoArgs,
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
	installerFlags(cmd, in)
	foundationFlag(cmd, in)
	return cmd
}

func statusCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "status --dir DIR", Short: "How far an installation is, what runs, where things are, and what comes next", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return genesis.Status(cmd.Context(), dir, os.Stdout) },
	}
	directoryFlag(cmd, &dir)
	return cmd
}

func installerFlags(cmd *cobra.Command, in *genesis.Installer) {
	flags := cmd.Flags()
	flags.StringVar(&in.Dir, "dir", "", "directory of everything the installation makes")
	flags.StringVar(&in.Mesh, "mesh", "", "the mesh's name (default mesh)")
	flags.StringVar(&in.Node, "node", "", "this machine's name in the mesh (default n1)")
	flags.StringVar(&in.Address, "address", "", "IP address of this machine for containers and other machines (default the engine's bridge)")
	flags.StringVar(&in.Engine, "engine", "", "the container engine's socket (default unix:///var/run/docker.sock)")
	flags.BoolVar(&in.Offline, "offline", false, "let images assembled from local packages answer for their public names, such as busybox:1.35 (implied by a carried directory)")
	programs, _, _ := beside()
	flags.StringVar(&in.Programs, "programs", programs, "directory of the mesh's programs (default where this one is)")
	flags.Lookup("programs").DefValue = "" // it depends on where this program is, so the manual must not show it
	releaseFlags(cmd, in)
	_ = cmd.MarkFlagRequired("dir")
}

// beside is where things are when this program was carried: all in its own directory.
func beside() (programs, carried, source string) {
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
		Use: "verify --dir DIR", Short: "Prove that what runs is what the mesh's own registry holds", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return genesis.Verify(cmd.Context(), dir, os.Stdout) },
	}
	directoryFlag(cmd, &dir)
	return cmd
}

func renewCommand() *cobra.Command {
	var dir string
	var keep bool
	cmd := &cobra.Command{
		Use: "renew --dir DIR", Short: "Renew the certificates of registry, PostgreSQL and broker that are due", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep {
				genesis.KeepRenewing(cmd.Context(), dir, os.Stdout)
				return nil
			}
			return genesis.Renew(cmd.Context(), dir, time.Now(), os.Stdout)
		},
	}
	directoryFlag(cmd, &dir)
	cmd.Flags().BoolVar(&keep, "keep", false, "go on, and renew each when it is due")
	return cmd
}

func uninstallCommand() *cobra.Command {
	var dir string
	var yes, keep bool
	cmd := &cobra.Command{
		Use: "uninstall --dir DIR --yes | --keep-data", Short: "End everything an installation made, and remove it with its data", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep {
				return genesis.UninstallKeepingData(cmd.Context(), dir, os.Stdout)
			}
			if !yes {
				return errors.New("uninstall removes the mesh with its data; say so with --yes, or keep that with --keep-data")
			}
			return genesis.Uninstall(cmd.Context(), dir, os.Stdout)
		},
	}
	directoryFlag(cmd, &dir)
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, with its data")
	cmd.Flags().BoolVar(&keep, "keep-data", false, "leave the data, and the keys to it, for another installation into the same directory")
	return cmd
}

func sourceCommand() *cobra.Command {
	var checkout, out string
	var without []string
	cmd := &cobra.Command{
		Use: "source --out BARE", Short: "Assemble the repository the mesh's own modules are built from", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// The source names images, which a mesh that watches this repository may not have yet.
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
	cmd.Flags().StringVar(&checkout, "source", ".", "checkout of the mesh")
	cmd.Flags().StringVar(&out, "out", "", "bare repository to commit to; made if missing")
	cmd.Flags().StringSliceVar(&without, "without", nil, "modules to leave out, separated by commas")
	_ = cmd.MarkFlagRequired("out")
	return cmd
}
