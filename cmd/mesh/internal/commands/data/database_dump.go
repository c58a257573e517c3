package data

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const (
	dumpProgressInterval = 2 * time.Second
	discardTimeout       = 30 * time.Second
)

// dumpMeter also shows progress while a database sends nothing.
type dumpMeter struct{ bytemeter.Meter }

// report prints the count until stop is called. total is 0 if it is unknown.
func (m *dumpMeter) report(ctx context.Context, to io.Writer, verb string, total int64) (stop func()) {
	var of string
	if total > 0 {
		of = " of " + cli.FormatBytes(total)
	}
	return inBackground(ctx, func(ctx context.Context) {
		for backoff.Sleep(ctx, dumpProgressInterval) {
			fmt.Fprintf(to, "  %s  %s %s%s\n", time.Now().Format(time.TimeOnly), verb, cli.FormatBytes(m.Bytes()), of)
		}
	})
}

// inBackground starts work. stop cancels it and waits for it.
func inBackground(ctx context.Context, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { work(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func databaseExportCommand(a *cli.App) *cobra.Command {
	var ref api.DatabaseRef
	var at atFlag
	command := &cobra.Command{
		Use:   "export MODULE [FILE]",
		Short: "Write a dump of a module's database",
		Long: "Write a dump of a module's database to FILE, or else to standard output. The module keeps running. The dump\n" +
			"is in pg_dump's custom format, SQL for MySQL, or an RDB file for Redis. FILE is replaced only by a complete dump.\n\n" + atHelp,
		Example: "  mesh database export shop > shop.dump\n  mesh database export shop shop.rdb --provision redis\n  mesh database export shop old.dump --at 14:06",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref.Module = args[0]
			toFile := len(args) > 1 && args[1] != "-"
			if _, isTerminal := a.Stdout.(cli.SanitizingWriter); !toFile && (isTerminal || a.Output == "json") {
				return cli.UsageError("name a file for the dump, as in mesh database export %s %[1]s.dump", ref.Module)
			}
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				in, err := at.findDatabase(ctx, a, client, ref)
				if err != nil {
					return err
				}
				if toFile {
					return exportToFile(ctx, a, client, in, args[1])
				}
				_, err = exportDatabase(ctx, a, client, in, a.Stdout)
				return err
			})
		},
	}
	addDatabaseFlags(command, &ref)
	addAtFlag(command, &at, "export")
	return command
}

func exportToFile(ctx context.Context, a *cli.App, client *apiclient.Client, ref api.TunnelDatabaseIn, name string) error {
	if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return cli.UsageError("%s is not a regular file; name another, or redirect the output", name)
	}
	partial, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".partial-*")
	if err != nil {
		return err
	}
	defer os.Remove(partial.Name())
	size, err := exportDatabase(ctx, a, client, ref, partial)
	if err := cmp.Or(err, partial.Sync(), partial.Close()); err != nil {
		return err
	}
	if err := os.Rename(partial.Name(), name); err != nil {
		return err
	}
	return a.PrintResult(map[string]any{"file": name, "bytes": size}, func() {})
}

func exportDatabase(ctx context.Context, a *cli.App, client *apiclient.Client, ref api.TunnelDatabaseIn, to io.Writer) (size int64, err error) {
	session, err := workload.OpenStream(ctx, a, client, api.TunnelExport, ref)
	if err != nil {
		return 0, workload.StreamError(err)
	}
	defer session.Close()
	var meter dumpMeter
	var head workload.HeadBuffer
	var notes bytes.Buffer
	stop := meter.report(ctx, a.Stderr, ref.Module+": received", 0)
	_, err = session.Exec(ctx, stream.Size{}, nil, io.MultiWriter(to, &meter, &head), &notes)
	if stop(); err != nil {
		return 0, workload.StreamError(err)
	}
	fmt.Fprintf(a.Stderr, "exported the %s database of %s: %s\n", cmp.Or(ref.Provision, dbdump.Detect(head).Provision, "default"), ref.Module, cli.FormatBytes(meter.Bytes()))
	fmt.Fprint(a.Stderr, &notes)
	return meter.Bytes(), nil
}

func databaseImportCommand(a *cli.App) *cobra.Command {
	var in api.DatabaseImportIn
	command := &cobra.Command{
		Use:   "import MODULE FILE",
		Short: "Replace a module's database with a dump",
		Long: "Replace a module's database with a dump from pg_dump (plain, custom or tar), mysqldump or Redis, which may be\n" +
			"compressed with gzip. The FILE - is standard input. The node checks the dump before the module stops, and loads\n" +
			"it with the module's permissions. The present data goes into a restore point, which can undo the import.\n\n" + laterStepHelp,
		Example: "  mesh database import shop shop.dump\n  mesh database import shop - -y < shop.sql.gz",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			dump := dumpSource{name: "standard input", Reader: bufio.NewReaderSize(a.Stdin, dbdump.HeadBytes)}
			if args[1] != "-" {
				file, err := os.Open(args[1])
				if err != nil {
					return err
				}
				defer file.Close()
				if info, err := file.Stat(); err == nil {
					dump.size = info.Size()
				}
				dump.name = args[1]
				dump.Reset(file)
			}
			head, err := cli.ReadWithTimeout(cmd.Context(), a, "the dump", func() ([]byte, error) { return dump.Peek(dbdump.HeadBytes) })
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			in.Provision = cmp.Or(in.Provision, dbdump.Detect(head).Provision)
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return importDatabase(ctx, a, client, in, dump)
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&in.Provision, "provision", "", "postgresql, mysql or redis (default: that of the dump, or the first of these that the module has)")
	addExtraFlag(command, &in.DatabaseRef)
	flags.BoolVar(&in.NoBackup, "no-backup", false, "write no restore point, so the import cannot be undone")
	flags.BoolVar(&in.DryRun, "dry-run", false, "upload and check the dump, print the steps, and change nothing")
	return command
}

type dumpSource struct {
	*bufio.Reader
	name string
	size int64 // 0 for a pipe
}

func importDatabase(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DatabaseImportIn, dump dumpSource) error {
	rehearsal := in
	rehearsal.DryRun = true
	plan, err := api.BackupImport.Do(ctx, client, rehearsal)
	if err != nil {
		return err
	}
	title := "import " + dump.name + " into " + in.Module
	if in.Extra != "" {
		title += "'s database " + in.Extra
	}
	if cannotAsk := !a.Yes && !a.IsInteractive(); cannotAsk && !in.DryRun {
		return a.Confirm(ctx, title+"?") // fails, before a long upload
	}
	if in.Upload, err = uploadDump(ctx, a, client, in.DatabaseRef, dump); err != nil {
		if exit, ok := errors.AsType[*cli.ExitError](err); ok {
			exit.Hints = append(exit.Hints, "nothing was changed")
		}
		return err
	}
	for _, note := range in.Upload.Notes {
		fmt.Fprintln(a.Stderr, "note: "+note)
	}
	in.Upload.Notes = nil // the run's message would repeat them
	cleanUp := func() { discardUpload(ctx, a, client, in) }
	defer func() { cleanUp() }()
	change := cli.DataChange{Action: title, Name: in.Module, Permanent: in.NoBackup}
	return confirmAndChangeData(ctx, a, client, plan, change, in.DryRun, func() (api.BackupRun, error) {
		run, err := startImport(ctx, a, client, in, rehearsal)
		if err == nil {
			cleanUp = inBackground(ctx, func(ctx context.Context) { followImport(ctx, a, client, in) })
		}
		return run, err
	})
}

// startImport waits for a backup that has started during the upload. That is the only conflict that a dry run does not have.
func startImport(ctx context.Context, a *cli.App, client *apiclient.Client, in, rehearsal api.DatabaseImportIn) (api.BackupRun, error) {
	for {
		run, err := api.BackupImport.Do(ctx, client, in)
		if !api.HasCode(err, api.CodeConflict) {
			return run, err
		}
		if _, err := api.BackupImport.Do(ctx, client, rehearsal); err != nil {
			return run, err
		}
		fmt.Fprintf(a.Stderr, "  %s  %s: waiting: %v\n", time.Now().Format(time.TimeOnly), in.Module, err)
		backoff.Sleep(ctx, cli.StillRunningInterval)
	}
}

// discardUpload ignores errors, because an upload also expires.
func discardUpload(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DatabaseImportIn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	if session, err := workload.OpenStream(ctx, a, client, api.TunnelImport, api.TunnelImportIn{DatabaseRef: in.DatabaseRef, Discard: in.Upload.ID}); err == nil {
		defer session.Close()
		_, _ = session.Exec(ctx, stream.Size{}, nil, io.Discard, io.Discard)
	}
}

func uploadDump(ctx context.Context, a *cli.App, client *apiclient.Client, ref api.DatabaseRef, dump dumpSource) (upload api.DumpUpload, err error) {
	session, err := workload.OpenStream(ctx, a, client, api.TunnelImport, api.TunnelImportIn{DatabaseRef: ref})
	if err != nil {
		return upload, workload.StreamError(err)
	}
	defer session.Close()
	var meter dumpMeter
	defer meter.report(ctx, a.Stderr, ref.Module+": sent", dump.size)()
	err = execForJSON(ctx, session, io.TeeReader(dump, &meter), &upload)
	if err != nil {
		return api.DumpUpload{}, err
	}
	return upload, nil
}

// followImport prints how much of the dump the server has read. It ignores errors, because the import does not depend on it.
func followImport(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DatabaseImportIn) {
	if !backoff.Sleep(ctx, dumpProgressInterval) {
		return
	}
	session, err := workload.OpenStream(ctx, a, client, api.TunnelImport, api.TunnelImportIn{DatabaseRef: in.DatabaseRef, Follow: in.Upload.ID})
	if err != nil {
		return
	}
	defer session.Close()
	reader, writer := io.Pipe()
	defer reader.Close()
	go func() {
		_, err := session.Exec(ctx, stream.Size{}, nil, writer, io.Discard)
		writer.CloseWithError(err)
	}()
	for lines := bufio.NewScanner(reader); lines.Scan(); {
		fmt.Fprintf(a.Stderr, "  %s  %s: the server has read %s%% of the dump\n", time.Now().Format(time.TimeOnly), in.Module, lines.Text())
	}
}
