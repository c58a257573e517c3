package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func backupCommand(a *cli.App) *cobra.Command {
	var to string
	var images bool
	command := &cobra.Command{
		Use:   "backup -o FILE [--images]",
		Short: "Manage backups at a target, or back up the control plane to a file",
		Long: "Manage the backups of the mesh and its modules' data, which 'mesh backup target' schedules.\n\n" +
			"With -o, back up the database, the keys, the first machine's identity and the control plane's artifacts\n" +
			"to one file. The file is encrypted to the recovery key, which 'mesh backup key' generates.\n" +
			"'mesh-genesis restore' needs both the file and the key.\n\n" +
			"Modules outside the control plane are rebuilt after a recovery, and their digests may change. To\n" +
			"avoid that, use --images to include the images of deployed and pinned modules, and imported\n" +
			"images.\n\n" +
			"The file contains no module data.",
		Example: "  mesh backup -o mesh.backup\n  mesh backup -o mesh.backup --images",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if to == "" {
				return cli.UsageError("no output file: specify -o FILE, or -o - for standard output")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return backUp(ctx, a, client, to, images) })
		},
	}
	command.Flags().StringVarP(&to, "output", "o", "", "backup file to write; use - for standard output")
	command.Flags().BoolVar(&images, "images", false,
		"also back up the images of deployed and pinned modules, and the imported images listed by 'mesh registry mappings'")
	addGroup(command, "Set up a target, and check its backups",
		backupKeyCommand(a), backupTargetCommand(a), backupScheduleCommand(a), backupStatusCommand(a), backupRunCommand(a), backupTrialCommand(a))
	addGroup(command, "Restore or erase a module's data",
		backupListCommand(a), backupRestoreCommand(a), backupCancelCommand(a), backupAdoptCommand(a), backupEraseCommand(a))
	addGroup(command, "Without a running mesh", backupPasswordCommand(a), backupFetchCommand(a), backupVerifyCommand(a))
	return command
}

// addGroup adds subcommands under a title of the help.
func addGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, command := range commands {
		command.GroupID = title
		parent.AddCommand(command)
	}
}

func backUp(ctx context.Context, a *cli.App, client *apiclient.Client, to string, images bool) error {
	backups, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	started := time.Now()
	var written int64
	err = writeBackup(ctx, a, to, func(w io.Writer) (err error) {
		written, err = fetchBackup(ctx, a, client, w, images)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "wrote %s in %s: the database, the keys, and %s\n",
		cli.FormatBytes(written), time.Since(started).Round(100*time.Millisecond), strings.Join(backups.Held, ", "))
	if images {
		fmt.Fprintln(a.Stderr, "the backup includes the deployed, pinned and mapped images")
	} else if len(backups.Rebuilt) > 0 {
		fmt.Fprintf(a.Stderr, "these modules must be rebuilt after a recovery: %s\n", strings.Join(backups.Rebuilt, ", "))
	}
	fmt.Fprintln(a.Stderr, "the file has no data of your modules; mesh backup status shows their backups")
	return nil
}

// writeBackup writes a backup to standard output if to is "-". Otherwise it writes atomically: to a temporary file, which
// it then syncs and renames.
func writeBackup(ctx context.Context, a *cli.App, to string, write func(io.Writer) error) error {
	if to == "-" {
		if file, ok := cli.UnsanitizedWriter(a.Stdout).(*os.File); ok && term.IsTerminal(int(file.Fd())) {
			return cli.UsageError("cannot write a backup to a terminal; use -o FILE")
		}
		return write(a.Stdout)
	}
	if info, err := os.Stat(to); err == nil {
		if !info.Mode().IsRegular() {
			return cli.UsageError("%s is not a regular file; use -o - for standard output", to)
		}
		if !a.Yes && !a.IsInteractive() {
			return &cli.ExitError{Code: cli.ExitUsage, Message: to + " already exists", Hints: []string{"pass -y to overwrite it"}}
		}
		if err := a.Confirm(ctx, to+" already exists; overwrite it?"); err != nil {
			return err
		}
	}
	file, err := os.CreateTemp(filepath.Dir(to), "."+filepath.Base(to)+".*") // created with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	if err := write(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write backup file %s: %w", to, err)
	}
	return os.Rename(file.Name(), to)
}

func fetchBackup(ctx context.Context, a *cli.App, client *apiclient.Client, to io.Writer, images bool) (int64, error) {
	call := api.BackupWrite
	if images {
		call = api.BackupWriteImages
	}
	body, err := api.Fetch(ctx, client, call)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	meter := bytemeter.New(cli.ProgressInterval, func(n int64) {
		fmt.Fprintf(a.Stderr, "  %s  %s so far\n", time.Now().Format(time.TimeOnly), cli.FormatBytes(n))
	})
	reader := &errorRecorder{Reader: io.TeeReader(body, meter)}
	written, err := io.Copy(to, reader)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return 0, &cli.ExitError{
			Code: cli.ExitTimeout, Message: fmt.Sprintf("timed out after downloading %s; the backup was not saved", cli.FormatBytes(written)),
			Hints: []string{"increase --timeout"},
		}
	}
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if reader.readErr != nil {
		return 0, &cli.ExitError{
			Code: cli.ExitFailed, Message: fmt.Sprintf("download interrupted after %s; the backup was not saved: %v", cli.FormatBytes(written), reader.readErr),
			Hints: []string{"check the network and mesh logs controller"},
		}
	}
	return written, err
}

// errorRecorder distinguishes a failed read from a failed write after an [io.Copy].
type errorRecorder struct {
	io.Reader
	readErr error
}

func (r *errorRecorder) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if !errors.Is(err, io.EOF) {
		r.readErr = err
	}
	return n, err
}

func backupKeyCommand(a *cli.App) *cobra.Command {
	var replace bool
	command := &cobra.Command{
		Use:   "key",
		Short: "Generate and print the recovery key that decrypts backups",
		Long: "Generate the recovery key and print it. It is shown only once, and the mesh does not store it.\n" +
			"Store it separately from the mesh and its backups. A lost mesh cannot be recovered without it.\n\n" +
			"After --replace, the backup target stays with the old key. To move the scheduled backups to the new\n" +
			"key, pass it to 'mesh backup target' with an empty target.",
		Example: "  umask 077; set -C  # keep the file private, and never overwrite an existing key\n  mesh backup key > recovery.key",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return generateRecoveryKey(ctx, a, client, replace)
			})
		},
	}
	command.Flags().BoolVar(&replace, "replace", false, "replace the current recovery key; a recovery from existing backups still needs the old key")
	return command
}

// generateRecoveryKey creates the key that decrypts backups, prints it, and registers its public key with the
// controller. Printing comes first, so that backups are never encrypted to a key that the user did not
// receive.
func generateRecoveryKey(ctx context.Context, a *cli.App, client *apiclient.Client, replace bool) error {
	backups, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	key, err := backupfile.NewKey()
	if err != nil {
		return err
	}
	if backups.Key == nil || replace {
		if _, err := io.WriteString(a.Stdout, key.Text(backups.Mesh, time.Now())); err != nil {
			return fmt.Errorf("print the recovery key (the key was not registered): %w", err)
		}
	}
	if _, err := api.BackupKey.Do(ctx, client, api.RecoveryKeyIn{Recipient: key.Recipient(), Replace: replace}); err != nil {
		if backups.Key == nil || replace {
			fmt.Fprintln(a.Stderr, "the printed key is not in use: the controller did not accept it")
		}
		return err
	}
	fmt.Fprintln(a.Stderr, "the key is shown only once: store it separately from the mesh and its backups")
	if backups.Key != nil {
		printKeyReplacementSteps(ctx, a, client, key)
	}
	return nil
}

// printKeyReplacementSteps names what still uses the previous recovery key.
func printKeyReplacementSteps(ctx context.Context, a *cli.App, client *apiclient.Client, key backupfile.Key) {
	status, err := api.BackupStatusShow.Do(ctx, client, api.None{})
	if err != nil || status.Location == "" { // the key is replaced in any case, and mesh doctor names the target too
		return
	}
	fmt.Fprintf(a.Stderr, "backups to %s still need the previous key, so keep that one too. To finish the replacement:\n", status.Location)
	fmt.Fprintf(a.Stderr, "  on each node, run: echo %s >/var/lib/mesh/host/recovery-key.pub\n", key.Recipient())
	fmt.Fprintln(a.Stderr, "  then choose an empty target: mesh backup target DIRECTORY|S3_URL --key-file NEW_KEY")
}

func backupVerifyCommand(a *cli.App) *cobra.Command {
	var keyFile string
	command := &cobra.Command{
		Use:     "verify FILE --key-file KEY",
		Short:   "Check offline that a backup is intact and has what a recovery needs",
		Example: "  mesh backup verify mesh.backup --key-file recovery.key",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := backups.ReadRecoveryKey(cmd.Context(), a, keyFile)
			if err != nil {
				return err
			}
			contents, err := cli.ReadWithTimeout(cmd.Context(), a, args[0],
				func() (backupfile.Contents, error) { return inspectBackup(args[0], key) })
			if err != nil {
				return err
			}
			if omitted := contents.OmittedModules(); len(omitted) > 0 {
				fmt.Fprintf(a.Stderr, "warning: the backup lacks the images of %s, which a recovery must first build\n", strings.Join(omitted, ", "))
			}
			summary := contents.Summary
			return a.PrintResult(summary, func() {
				fmt.Fprintf(a.Stdout, "intact: backup of mesh %s from %s, %s\n",
					summary.Mesh, summary.Made.UTC().Format(time.RFC3339), cli.Pluralize(len(summary.Nodes), "node"))
			})
		},
	}
	command.Flags().StringVar(&keyFile, "key-file", "", backups.KeyFileHelp)
	_ = command.MarkFlagRequired("key-file")
	check := command.Args
	command.Args = func(cmd *cobra.Command, args []string) error {
		if keyFile == "" {
			return errors.New("--key-file is missing: pass the file with the recovery key")
		}
		return check(cmd, args)
	}
	return command
}

// inspectBackup returns an error unless the named file can be restored.
func inspectBackup(name string, key backupfile.Key) (backupfile.Contents, error) {
	file, err := os.Open(name)
	if err != nil {
		return backupfile.Contents{}, err
	}
	defer file.Close()
	contents, err := backupfile.Inspect(file, key)
	if err != nil {
		return contents, fmt.Errorf("%s: %w", name, err)
	}
	if err := contents.Check(); err != nil {
		return contents, fmt.Errorf("%s: %w", name, err)
	}
	return contents, nil
}

func backupListCommand(a *cli.App) *cobra.Command {
	var refresh, all bool
	command := &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List a module's backups at the target, or the mesh's backup files",
		Example: "  mesh backup ls shop\n  mesh backup ls _mesh\n  mesh backup ls",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 || refresh {
				return listDataBackups(a, cmd, append(args, api.MeshBackups)[0], refresh, all)
			}
			return cli.CallAndPrint(a, cmd, api.BackupShow, api.None{}, func(out api.Backups) {
				rows := make([][]string, 0, len(out.Backups))
				for _, b := range out.Backups {
					rows = append(rows, []string{b.ID, b.Written.UTC().Format(time.RFC3339), b.By, cli.FormatBytes(b.Bytes)})
				}
				cli.PrintTable(a.Stdout, "no backup files", []string{"BACKUP", "WRITTEN", "BY", "SIZE"}, rows)
				fmt.Fprintln(a.Stderr,
					"this lists only the files of mesh backup -o; for the backups at the target, run mesh backup ls MODULE or mesh backup ls _mesh")
			})
		},
	}
	command.Flags().BoolVar(&refresh, "refresh", false, "read the list from the target, instead of the controller's copy")
	command.Flags().BoolVar(&all, "all", false, "also list the restore points of ignored files, as JSON output always does")
	return command
}
