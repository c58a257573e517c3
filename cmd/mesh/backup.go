package main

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

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

func (a *app) backupCommand() *cobra.Command {
	var to string
	var images bool
	command := &cobra.Command{
		Use: "backup -o FILE [--images]", Short: "Write everything the mesh needs to be raised again into one file", Args: cobra.NoArgs,
		Long: `Write everything the mesh needs to be raised again into one file: its database, its keys, the first
machine's identity, and what the control plane is built into. The file is encrypted to the recovery
key, which mesh backup key makes. mesh-genesis restore makes a mesh of the two.

Other modules are rebuilt after a restore, and may get other digests. --images adds the deployed,
pinned and mapped images instead. The data of modules is not in the file.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if to == "" {
				return usage("say where to: -o FILE, or -o - for standard output")
			}
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.backUp(ctx, client, to, images) })
		},
	}
	command.Flags().StringVarP(&to, "output", "o", "", "the file to write; - is standard output")
	command.Flags().BoolVar(&images, "images", false, "include the deployed, pinned and mapped images")
	command.AddCommand(a.backupKeyCommand(), a.backupVerifyCommand(), a.backupListCommand())
	return command
}

func (a *app) backUp(ctx context.Context, client *apiclient.Client, to string, images bool) error {
	known, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	started := time.Now()
	var written int64
	if to == "-" {
		if file, ok := raw(a.stdout).(*os.File); ok && term.IsTerminal(int(file.Fd())) {
			return usage("a backup is nothing to be shown on a terminal; -o FILE writes it to a file")
		}
		written, err = a.fetchBackup(ctx, client, a.stdout, images)
	} else {
		written, err = a.backUpTo(ctx, client, to, images)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(a.stderr, "wrote %s in %s: the database, the keys, and %s\n", size(written), time.Since(started).Round(100*time.Millisecond), strings.Join(known.Held, ", "))
	if images {
		fmt.Fprintln(a.stderr, "it includes the deployed, pinned and mapped images")
	} else if len(known.Rebuilt) > 0 {
		fmt.Fprintf(a.stderr, "a restored mesh builds again: %s\n", strings.Join(known.Rebuilt, ", "))
	}
	return nil
}

// backUpTo writes beside the file, and gives that its name once it is whole and on the disk.
func (a *app) backUpTo(ctx context.Context, client *apiclient.Client, to string, images bool) (int64, error) {
	if info, err := os.Stat(to); err == nil {
		if !info.Mode().IsRegular() {
			return 0, usage("%s is no file that a backup could take the place of; -o - is standard output", to)
		}
		if !a.yes && !a.interactive() {
			return 0, &outcome{code: exitUsage, message: to + " is there already", hints: []string{"-y writes the new backup in its place"}}
		}
		if err := a.confirm(ctx, to+" is there already; write the new backup in its place?"); err != nil {
			return 0, err
		}
	}
	file, err := os.CreateTemp(filepath.Dir(to), "."+filepath.Base(to)+".*") // of mode 0600
	if err != nil {
		return 0, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	written, err := a.fetchBackup(ctx, client, file, images)
	if err != nil {
		return 0, err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return 0, fmt.Errorf("write %s: %w", to, err)
	}
	return written, os.Rename(file.Name(), to)
}

func (a *app) fetchBackup(ctx context.Context, client *apiclient.Client, to io.Writer, images bool) (int64, error) {
	call := api.BackupWrite
	if images {
		call = api.BackupWriteImages
	}
	answer, err := api.Fetch(ctx, client, call)
	if err != nil {
		return 0, err
	}
	defer answer.Close()
	told := &telling{Reader: answer, tell: func(n int64) { fmt.Fprintf(a.stderr, "  %s  %s so far\n", time.Now().Format(time.TimeOnly), size(n)) }, last: time.Now()}
	written, err := io.Copy(to, told)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return 0, &outcome{code: exitTimeout, message: fmt.Sprintf("timed out after %s; no backup was kept", size(written)), hints: []string{"--timeout gives it longer"}}
	}
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if told.failed != nil {
		return 0, &outcome{
			code: exitFailed, message: fmt.Sprintf("the controller broke the backup off after %s, and it is not kept: %v", size(written), told.failed),
			hints: []string{"mesh logs controller says why, if it was not the network"},
		}
	}
	return written, err
}

// tellEvery is the pause between two words about how far something is.
const tellEvery = 5 * time.Second

// telling says how much was read.
type telling struct {
	io.Reader
	tell   func(int64)
	n      int64
	last   time.Time
	failed error
}

func (t *telling) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	t.n += int64(n)
	if time.Since(t.last) > tellEvery {
		t.tell(t.n)
		t.last = time.Now()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		t.failed = err
	}
	return n, err
}

func (a *app) backupKeyCommand() *cobra.Command {
	var replace bool
	command := &cobra.Command{
		Use: "key", Short: "Make the recovery key, and print it this once", Args: cobra.NoArgs,
		Long: `Make the recovery key, and print it this once: the mesh keeps only the half that backups are
encrypted with. Keep it where neither the mesh nor its backups are; without it no backup opens.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.makeKey(ctx, client, replace) })
		},
	}
	command.Flags().BoolVar(&replace, "replace", false, "make another; backups written before open with the first alone")
	return command
}

// makeKey prints the key before the mesh is told of it: a backup that nobody can open is worse than
// a key that opens none.
func (a *app) makeKey(ctx context.Context, client *apiclient.Client, replace bool) error {
	known, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	key, err := archive.NewKey()
	if err != nil {
		return err
	}
	if known.Key == nil || replace {
		if _, err := io.WriteString(a.stdout, key.Text(known.Mesh, time.Now())); err != nil {
			return fmt.Errorf("print the key, which is therefore not used: %w", err)
		}
	}
	if _, err := api.BackupKey.Do(ctx, client, api.RecoveryKeyIn{Recipient: key.Recipient(), Replace: replace}); err != nil {
		if known.Key == nil || replace {
			fmt.Fprintln(a.stderr, "the key printed is not used, since the mesh did not take it")
		}
		return err
	}
	fmt.Fprintln(a.stderr, "this is shown once: keep it where neither the mesh nor its backups are")
	return nil
}

func (a *app) backupVerifyCommand() *cobra.Command {
	var keyFile string
	command := &cobra.Command{
		Use: "verify FILE --key-file KEY", Short: "See that a backup is whole and opens; asks no mesh", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := a.readKey(cmd.Context(), keyFile)
			if err != nil {
				return err
			}
			summary, err := await(cmd.Context(), a, args[0], func() (archive.Summary, error) {
				file, err := os.Open(args[0])
				if err != nil {
					return archive.Summary{}, err
				}
				defer file.Close()
				summary, err := archive.Verify(file, key)
				if err != nil {
					err = fmt.Errorf("%s: %w", args[0], err)
				}
				return summary, err
			})
			if err != nil {
				return err
			}
			return a.show(summary, func() {
				fmt.Fprintf(a.stdout, "whole: mesh %s as it was %s, %s\n", summary.Mesh, summary.Made.UTC().Format(time.RFC3339), count(len(summary.Nodes), "node"))
			})
		},
	}
	command.Flags().StringVar(&keyFile, "key-file", "", "file with the recovery key, - for standard input")
	_ = command.MarkFlagRequired("key-file")
	check := command.Args
	command.Args = func(cmd *cobra.Command, args []string) error {
		if keyFile == "" {
			return errors.New("--key-file is missing")
		}
		return check(cmd, args)
	}
	return command
}

func (a *app) readKey(ctx context.Context, name string) (archive.Key, error) {
	return await(ctx, a, "the recovery key", func() (archive.Key, error) { return archive.ReadKeyFile(name, a.stdin) })
}

func (a *app) backupListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "The backups that were written", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.BackupShow, api.None{}, func(out api.Backups) {
				rows := make([][]string, 0, len(out.Backups))
				for _, b := range out.Backups {
					rows = append(rows, []string{b.ID, b.Written.UTC().Format(time.RFC3339), b.By, size(b.Bytes)})
				}
				table(a.stdout, "no backup was written yet", []string{"BACKUP", "WRITTEN", "BY", "SIZE"}, rows)
			})
		},
	}
}
