package machines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// sandboxWorkDir is where `mesh sandbox run` puts the files.
const sandboxWorkDir = "/work"

func sandboxRunCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run MODULE[/TEMPLATE] -- COMMAND…",
		Short: "Run a command on a copy of this directory in a new sandbox",
		Long: "Create a sandbox, copy the working directory to /work, run a command there, and delete the sandbox.\n" +
			"The copy omits .git, ignored files and untracked env files. It exits with the command's exit code.",
		Example: "  mesh sandbox run ci -- make test\n  mesh sandbox run ci --no-copy -it -- bash",
	}
	var flags workload.ExecFlags
	flags.AddTerminalFlags(cmd)
	noCopy := cmd.Flags().Bool("no-copy", false, "copy nothing, and run the command in root's home directory")
	withTTL(a, func(ctx context.Context, client *apiclient.Client, name string, seconds int) error {
		if err := workload.CheckExecFlags(a, flags); err != nil {
			return err
		}
		if !*noCopy {
			flags.Dir = sandboxWorkDir
		}
		return runInSandbox(ctx, a, cmd, client, newSandboxRequest(name, seconds), flags)
	}, cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
			return errors.New("expected one module, followed by -- and the command")
		}
		return nil
	}
	return cmd
}

// runInSandbox copies the working directory if flags.dir is set. If the CLI is killed, the sandbox stays until it expires.
func runInSandbox(ctx context.Context, a *cli.App, cmd *cobra.Command, client *apiclient.Client, in api.SandboxCreateIn, flags workload.ExecFlags) error {
	var source *filecopy.Source
	if flags.Dir != "" {
		root, err := os.OpenRoot(".")
		if err != nil {
			return err
		}
		defer root.Close()
		if source, err = listWorkingFiles(ctx, root, a.Stderr); err != nil {
			return fmt.Errorf("read the working directory: %w", err)
		}
	}
	s, err := startSandbox(ctx, a, client, in)
	if err != nil {
		return err
	}
	defer removeSandbox(ctx, a, client, s.ID)
	if flags.Sandbox = s.ID; !cmd.Flags().Changed("timeout") {
		ctx = cmd.Context() // --ttl is the limit
	}
	if source != nil {
		_, err = workload.SendFiles(ctx, a, client, workload.CopyRequest{Path: flags.Dir, Upload: true, Overwrite: true, Sandbox: s.ID}, source)
	}
	if err == nil {
		err = workload.Exec(ctx, a, cmd, client, flags, cmd.Flags().Args())
	}
	return workload.ExplainSandboxEnd(cmd.Context(), client, s.ID, workload.StreamError(err))
}

// listWorkingFiles lists the files that git tracks or would add.
func listWorkingFiles(ctx context.Context, root *os.Root, notes io.Writer) (*filecopy.Source, error) {
	tree, err := worktree.List(ctx, root.Name())
	if err != nil {
		return nil, err
	}
	included := map[string]bool{}
	var count, size int64
	for name, file := range tree.Files {
		if (path.Base(name) == ".env" || upload.IsEnvFile(name)) && !file.Tracked {
			fmt.Fprintf(notes, "not copied, because it may hold secrets and is not in git: %s\n", name)
			continue
		}
		count, size = count+1, size+file.Size
		for ; !included[name]; name = path.Dir(name) {
			included[name] = true
		}
	}
	fmt.Fprintf(notes, "copying %s to %s (files: %d)\n", cli.FormatBytes(size), sandboxWorkDir, count)
	return filecopy.ListSome(root, ".", ".", func(name string) bool { return included[name] })
}
