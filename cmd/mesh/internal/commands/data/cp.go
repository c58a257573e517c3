package data

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// maxArchiveTrailer limits what a sender may add after its last file.
const maxArchiveTrailer = 1 << 20

func copyCommand(a *cli.App) *cobra.Command {
	var in workload.CopyRequest
	var at atFlag
	command := &cobra.Command{
		Use:   "cp SOURCE DESTINATION",
		Short: "Copy files to or from a module",
		Long: "Copy a file, or the contents of a directory, to or from a module. One argument is MODULE[/RESOURCE]:/PATH,\n" +
			"with the path as the container sees it. A destination in a module must be in a volume or data directory.\n" +
			"In a VM, it can be any path of the guest. With --sandbox, write :/PATH without a module.\n\n" +
			"If a file already exists, nothing is copied unless you pass --overwrite. In a module, that first writes\n" +
			"a restore point.\n\n" +
			"With --at, the source is an earlier state of a volume or data directory, and the module is not affected.\n" + atHelp,
		Example: "  mesh cp ./uploads shop:/app/uploads\n  mesh cp shop/worker:/tmp/report.csv .\n  mesh cp --sandbox 4xw2k7abcdef ./src :/work\n" +
			"  mesh cp shop:/data/report.pdf . --at yesterday",
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			split, form := splitModulePath, "MODULE:/PATH"
			if in.Sandbox != "" {
				args, split, form = args[1:], sandboxPathPattern.FindStringSubmatch, ":/PATH"
			}
			from, to := split(args[0]), split(args[1])
			remote, local, transfer := from, args[1], func(ctx context.Context, client *apiclient.Client, in workload.CopyRequest, local string) (filecopy.Result, error) {
				return downloadFiles(ctx, a, client, in, local)
			}
			if in.Upload = to != nil; in.Upload {
				remote, local, transfer = to, args[0], func(ctx context.Context, client *apiclient.Client, in workload.CopyRequest, local string) (filecopy.Result, error) {
					return uploadFiles(ctx, a, client, in, local)
				}
			}
			if (from == nil) == (to == nil) || local == "" || local == "-" {
				return cli.UsageError("expected one %s and one local path; start a local path that has a colon with ./", form)
			}
			if at.isSet() && in.Sandbox != "" {
				return cli.UsageError("a sandbox has no backups; omit --at")
			}
			if at.isSet() && in.Upload {
				return cli.UsageError("a backup cannot be changed; omit --at to copy into the module")
			}
			in.Target, in.Path = workload.ParseResourceTarget(a, remote[1], in.Node), remote[2]
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				needed := &api.NeededPath{Path: in.Path, Resource: in.Resource, Node: in.Node}
				backup, err := at.find(ctx, a, client, api.BackupFindIn{Module: in.Module, File: needed})
				if err != nil {
					return err
				}
				in.Backup = backup
				result, err := transfer(ctx, client, in, local)
				return workload.ExplainSandboxEnd(ctx, client, in.Sandbox, printCopyResult(a, in.Module, args[1], result, err))
			})
		},
	}
	cmdline.AddSingleNodeFlag(command, &in.Node, "node of the replica, if the module has several")
	command.Flags().BoolVar(&in.Overwrite, "overwrite", false, "replace the files that already exist")
	command.Flags().BoolVar(&in.NoBackup, "no-backup", false, "write no restore point, so --overwrite cannot be undone")
	addAtFlag(command, &at, "copy")
	workload.AddSandboxFlag(command, &in.Sandbox, command.Args)
	return command
}

var modulePathPattern = regexp.MustCompile(`(?s)^([a-z][a-z0-9-]*(?:/[\w.-]+)?):(.*)$`)

// sandboxPathPattern has the same groups, with an empty module.
var sandboxPathPattern = regexp.MustCompile(`(?s)^():(.*)$`)

// splitModulePath returns the groups of modulePathPattern, or nil for a local path.
func splitModulePath(arg string) []string {
	if filepath.VolumeName(arg) != "" {
		return nil
	}
	return modulePathPattern.FindStringSubmatch(arg)
}

func printCopyResult(a *cli.App, module, destination string, result filecopy.Result, err error) error {
	if result.RestorePoint != "" {
		defer fmt.Fprintf(a.Stderr, "to undo: mesh backup restore %s %s\n", module, result.RestorePoint)
	}
	if err != nil {
		if result.Files > 0 {
			fmt.Fprintln(a.Stderr, "the complete files stay; to repeat the copy, pass --overwrite")
		}
		return workload.StreamError(err)
	}
	return a.PrintResult(result, func() {
		fmt.Fprintf(a.Stdout, "copied %s to %s (files: %d, replaced: %d)\n", cli.FormatBytes(result.Bytes), destination, result.Files, result.Replaced)
	})
}

func uploadFiles(ctx context.Context, a *cli.App, client *apiclient.Client, in workload.CopyRequest, local string) (result filecopy.Result, _ error) {
	if _, err := os.Stat(local); err != nil {
		return result, cli.UsageError("%v", err)
	}
	root, name, err := filecopy.OpenPath(local)
	if err != nil {
		return result, err
	}
	defer root.Close()
	source, err := filecopy.List(root, name, filepath.Base(local))
	if err != nil {
		return result, fmt.Errorf("read %s: %w", local, err)
	}
	return workload.SendFiles(ctx, a, client, in, source)
}

func downloadFiles(ctx context.Context, a *cli.App, client *apiclient.Client, in workload.CopyRequest, local string) (result filecopy.Result, _ error) {
	root, name, err := filecopy.OpenPath(local)
	if err != nil {
		return result, err
	}
	defer root.Close()
	session, err := workload.OpenCopy(ctx, a, client, in)
	if err != nil {
		return result, err
	}
	defer session.Close()
	reader, writer := io.Pipe()
	defer reader.Close()
	go func() {
		_, err := session.Exec(ctx, stream.Size{}, nil, writer, a.Stderr)
		writer.CloseWithError(err)
	}()
	result, err = filecopy.Receive(reader, filecopy.Destination{
		Root: root, Path: name, Directory: os.IsPathSeparator(local[len(local)-1]), Overwrite: in.Overwrite, Owner: files.KeepOwner, Progress: workload.CopyProgress(a),
		CheckRoom: checkRoomIn(root.Name()), Name: path.Base(in.Path), NoMerge: in.Sandbox != "" && !strings.HasSuffix(in.Path, "/"),
	})
	if err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(reader, maxArchiveTrailer)) // returns the host's error, if any
	}
	return result, err
}

// checkRoomIn keeps an endless download from filling the disk. A small one needs no reserve.
func checkRoomIn(dir string) func(int64) error {
	const unchecked, largest = 16 << 20, 1 << 60
	var total int64
	return func(size int64) error {
		size = min(size, largest)
		if total = min(total+size, unchecked); total < unchecked {
			return nil
		}
		return files.CheckFreeSpace(dir, size)
	}
}
