package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// copyRequest has either a target or a sandbox.
type copyRequest struct {
	api.TunnelCopyIn
	sandbox string
}

// maxArchiveTrailer limits what a sender may add after its last file.
const maxArchiveTrailer = 1 << 20

func (a *app) copyCommand() *cobra.Command {
	var in copyRequest
	command := &cobra.Command{
		Use:   "cp SOURCE DESTINATION",
		Short: "Copy files to or from a module",
		Long: "Copy a file, or the contents of a directory, to or from a module. One argument is MODULE[/RESOURCE]:/PATH,\n" +
			"with the path as the container sees it. A destination in a module must be in a volume or data directory.\n" +
			"In a VM, it can be any path of the guest. With --sandbox, write :/PATH without a module.\n\n" +
			"If a file already exists, nothing is copied unless you pass --overwrite. In a module, that first writes\n" +
			"a restore point.",
		Example: "  mesh cp ./uploads shop:/app/uploads\n  mesh cp shop/worker:/tmp/report.csv .\n  mesh cp --sandbox 4xw2k7abcdef ./src :/work",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			split, form := splitModulePath, "MODULE:/PATH"
			if in.sandbox != "" {
				args, split, form = args[1:], sandboxPathPattern.FindStringSubmatch, ":/PATH"
			}
			from, to := split(args[0]), split(args[1])
			remote, local, transfer := from, args[1], a.downloadFiles
			if in.Upload = to != nil; in.Upload {
				remote, local, transfer = to, args[0], a.uploadFiles
			}
			if (from == nil) == (to == nil) || local == "" || local == "-" {
				return usageError("expected one %s and one local path; start a local path that has a colon with ./", form)
			}
			in.Target, in.Path = a.parseResourceTarget(remote[1], in.Node), remote[2]
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				result, err := transfer(ctx, client, in, local)
				return explainSandboxEnd(ctx, client, in.sandbox, a.printCopyResult(in.Module, args[1], result, err))
			})
		},
	}
	addSingleNodeFlag(command, &in.Node, "node of the replica, if the module has several")
	command.Flags().BoolVar(&in.Overwrite, "overwrite", false, "replace the files that already exist")
	command.Flags().BoolVar(&in.NoBackup, "no-backup", false, "write no restore point, so --overwrite cannot be undone")
	addSandboxFlag(command, &in.sandbox, command.Args)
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

func (a *app) printCopyResult(module, destination string, result filecopy.Result, err error) error {
	if result.RestorePoint != "" {
		defer fmt.Fprintf(a.stderr, "to undo: mesh backup restore %s %s\n", module, result.RestorePoint)
	}
	if err != nil {
		if result.Files > 0 {
			fmt.Fprintln(a.stderr, "the complete files stay; to repeat the copy, pass --overwrite")
		}
		return streamError(err)
	}
	return a.printResult(result, func() {
		fmt.Fprintf(a.stdout, "copied %s to %s (files: %d, replaced: %d)\n", formatBytes(result.Bytes), destination, result.Files, result.Replaced)
	})
}

func (a *app) openCopy(ctx context.Context, client *apiclient.Client, in copyRequest) (*stream.Session, error) {
	if in.sandbox != "" {
		return openStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{
			ID: in.sandbox, Within: in.Within, Path: in.Path, Upload: in.Upload, Overwrite: in.Overwrite,
		})
	}
	conn, err := client.Upgrade(ctx, api.TunnelCopy.Path(), in.TunnelCopyIn)
	if err != nil {
		return nil, err
	}
	return stream.Open(ctx, conn, func(note string) { fmt.Fprintln(a.stderr, "waiting for "+note) })
}

func (a *app) uploadFiles(ctx context.Context, client *apiclient.Client, in copyRequest, local string) (result filecopy.Result, _ error) {
	if _, err := os.Stat(local); err != nil {
		return result, usageError("%v", err)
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
	return a.sendFiles(ctx, client, in, source)
}

func (a *app) sendFiles(ctx context.Context, client *apiclient.Client, in copyRequest, source *filecopy.Source) (result filecopy.Result, _ error) {
	for _, warning := range source.Warnings(false) {
		fmt.Fprintln(a.stderr, "warning: "+warning)
	}
	session, err := a.openCopy(ctx, client, in)
	if err != nil {
		return result, err
	}
	defer session.Close()
	reader, writer := io.Pipe()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		writer.CloseWithError(source.Send(writer, a.copyProgress()))
	}()
	var results headBuffer
	_, err = session.Exec(ctx, stream.Size{}, reader, &results, io.Discard)
	reader.Close()
	<-sent
	for line := range bytes.Lines(results) {
		result = filecopy.Result{}
		err = cmp.Or(err, json.Unmarshal(line, &result))
	}
	return result, err
}

func (a *app) downloadFiles(ctx context.Context, client *apiclient.Client, in copyRequest, local string) (result filecopy.Result, _ error) {
	root, name, err := filecopy.OpenPath(local)
	if err != nil {
		return result, err
	}
	defer root.Close()
	session, err := a.openCopy(ctx, client, in)
	if err != nil {
		return result, err
	}
	defer session.Close()
	reader, writer := io.Pipe()
	defer reader.Close()
	go func() {
		_, err := session.Exec(ctx, stream.Size{}, nil, writer, a.stderr)
		writer.CloseWithError(err)
	}()
	result, err = filecopy.Receive(reader, filecopy.Destination{
		Root: root, Path: name, Directory: os.IsPathSeparator(local[len(local)-1]), Overwrite: in.Overwrite, Owner: files.KeepOwner, Progress: a.copyProgress(),
		CheckRoom: checkRoomIn(root.Name()), Name: path.Base(in.Path), NoMerge: in.sandbox != "" && !strings.HasSuffix(in.Path, "/"),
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

func (a *app) copyProgress() filecopy.Progress {
	printed := time.Now()
	return func(done, total int64) {
		if time.Since(printed) >= progressInterval {
			printed = time.Now()
			fmt.Fprintf(a.stderr, "  %s of %s\n", formatBytes(done), formatBytes(total))
		}
	}
}
