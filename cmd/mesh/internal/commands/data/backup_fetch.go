package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
)

func backupFetchCommand(a *cli.App) *cobra.Command {
	var flags backups.TargetFlags
	var to, id string
	command := &cobra.Command{
		Use:   "fetch DIRECTORY|S3_URL --key-file KEY [-o FILE]",
		Short: "Copy the mesh's own backup from a target to a file, without a running mesh",
		Long: "Download the mesh's own backup from a target, without its images and repositories. This needs restic\n" +
			"on this machine, and no mesh. Without -o, the command lists the backups. To recover a mesh, use\n" +
			"'mesh setup --recover' instead.",
		Example: "  mesh backup fetch /mnt/backups --key-file recovery.key -o mesh.backup",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			target, key, err := readTarget(cmd.Context(), a, args[0], flags)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
			defer cancel()
			found, err := backupstore.FindMeshBackups(ctx, backupstore.Target(target), key.TargetSecret(), key.Recipient(), func(warning string) {
				fmt.Fprintln(a.Stderr, "warning:", warning)
			})
			if err == nil {
				err = fetchFromTarget(ctx, a, found, key, id, to)
			}
			switch {
			case errors.Is(err, restic.ErrWrongPassword):
				return &cli.ExitError{Code: cli.ExitFailed, Message: args[0] + ": " + err.Error(), Hints: []string{"pass the key that mesh backup target was given"}}
			case errors.Is(err, restic.ErrNoAccess):
				return &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{"pass a key that can list and read the bucket in --s3-credentials-file"}}
			case errors.Is(err, context.DeadlineExceeded): // nothing continues in the background
				return &cli.ExitError{Code: cli.ExitTimeout, Message: "timed out: " + err.Error(), Hints: []string{"check the target, or allow more time with --timeout"}}
			}
			return err
		},
	}
	flags.AddTo(command)
	command.Flags().StringVarP(&to, "output", "o", "", "backup file to write")
	command.Flags().StringVar(&id, "backup", "", "ID of the backup to download (default: the newest)")
	return command
}

func fetchFromTarget(ctx context.Context, a *cli.App, found backupstore.MeshBackups, key backupfile.Key, id, to string) error {
	backups := found.Backups
	if to == "" {
		listed := listedBackups(found.Target.Location, backups)
		listed.Stale = listedBackups(found.Target.Location, found.Stale).Backups
		printDataBackups(a, listed, true)
		return nil
	}
	if id != "" {
		backups = slices.Concat(backups, found.Stale)
	}
	i := slices.IndexFunc(backups, func(b backupstore.Backup) bool { return len(b.Parts) > 0 && (id == "" || b.ID == id) })
	if i < 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: "the target has no such backup of the mesh", Hints: []string{"omit -o to list the backups"}}
	}
	part := backups[i].Parts[0]
	fmt.Fprintf(a.Stderr, "downloading backup %s from %s, %s\n", backups[i].ID, backups[i].Time.UTC().Format(time.RFC3339), cli.FormatBytes(part.Bytes))
	return writeBackup(ctx, a, to, func(w io.Writer) error {
		return downloadState(ctx, found.Store, part, key, w)
	})
}

// downloadState writes the state part of the mesh's backup to w as a backup file.
func downloadState(ctx context.Context, store backupstore.Store, part backupstore.Part, key backupfile.Key, w io.Writer) error {
	return store.ReadPart(ctx, part, func(stored io.Reader) error { return backupfile.Join(w, stored, key) })
}

// listedBackups converts the indexes at a target, so that they are printed like the controller's list.
func listedBackups(location string, stored []backupstore.Backup) (list api.DataBackups) {
	for _, index := range stored {
		backup := api.DataBackup{ID: index.ID, Time: index.Time, Location: location, Stale: index.Stale}
		for _, part := range index.Parts {
			backup.Parts = append(backup.Parts, api.BackupPart{
				Kind: part.Kind, Name: part.Name, Node: part.Node, Provider: part.Provider,
				Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Roles: part.Roles, Live: api.LiveCause(part.Live),
			})
		}
		list.Backups = append(list.Backups, backup)
	}
	return list
}

func backupPasswordCommand(a *cli.App) *cobra.Command {
	var keyFile string
	command := &cobra.Command{
		Use:     "password MODULE --key-file KEY",
		Short:   "Print the password of a module's repository, to use restic directly",
		Example: "  mesh backup password shop --key-file recovery.key | restic -r /mnt/backups/modules/shop check",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := requireRecoveryKey(cmd.Context(), a, keyFile)
			if err == nil {
				_, err = fmt.Fprintln(a.Stdout, backupstore.Password(key.TargetSecret(), args[0]))
			}
			return err
		},
	}
	command.Flags().StringVar(&keyFile, "key-file", "", backups.KeyFileHelp)
	return command
}
