package mysql

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

// dumpTrailer is the last line of a complete dump.
const dumpTrailer = dbdump.MySQLTrailer

// definer matches the definer of a view, trigger, routine or event. A row never matches, because its line breaks are escaped.
var definer = regexp.MustCompile("^((?:/\\*!\\d+ CREATE\\*/ )?/\\*!\\d+ |CREATE )DEFINER=`[^`]*`@`[^`]*`")

// Dump reads the InnoDB tables in one transaction. It omits broken views.
func (t tool) Dump(ctx context.Context, database string, to io.Writer) error {
	_, broken, err := t.listViews(ctx, database)
	if err != nil {
		return err
	}
	args := append(ignoreTables(database, broken), "--single-transaction", "--hex-blob", "--dump-history", "--routines", "--events", "--", database)
	return t.writeDump(ctx, database, to, args)
}

// listViews separates the views that use a missing table or column. Those have no columns, and can be neither dumped nor created.
func (t tool) listViews(ctx context.Context, database string) (working, broken []string, err error) {
	views, err := t.names(ctx, "TABLE_NAME", "information_schema.VIEWS WHERE "+equals("TABLE_SCHEMA", database))
	if err != nil {
		return nil, nil, err
	}
	withColumns, err := t.names(ctx, "TABLE_NAME", "information_schema.COLUMNS WHERE ORDINAL_POSITION = 1 AND "+equals("TABLE_SCHEMA", database))
	if err != nil {
		return nil, nil, err
	}
	for _, view := range views {
		if slices.Contains(withColumns, view) {
			working = append(working, view)
		} else {
			broken = append(broken, view)
		}
	}
	return working, broken, nil
}

func ignoreTables(database string, tables []string) (args []string) {
	for _, table := range tables {
		args = append(args, "--ignore-table="+database+"."+table)
	}
	return args
}

// dumpDefinitions writes everything in a database except its tables and broken views.
func (t tool) dumpDefinitions(ctx context.Context, database string, to io.Writer) error {
	views, broken, err := t.listViews(ctx, database)
	if err != nil {
		return err
	}
	programs := []string{"--no-data", "--no-create-info", "--skip-lock-tables", "--routines", "--events", "--add-drop-trigger", "--", database}
	dumps := [][]string{append(ignoreTables(database, slices.Concat(views, broken)), programs...)}
	if len(views) > 0 { // after the routines, which they may call
		dumps = append(dumps, append([]string{"--no-data", "--skip-lock-tables", "--", database}, views...))
	}
	return t.writeDump(ctx, database, to, dumps...)
}

// writeDump writes a database's collation, and the output of mariadb-dump for each list of arguments.
func (t tool) writeDump(ctx context.Context, database string, to io.Writer, dumps ...[]string) error {
	collation, err := t.query(ctx, "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE "+equals("SCHEMA_NAME", database))
	if err != nil {
		return err
	}
	if len(collation) == 0 {
		return provider.MissingDatabase(database)
	}
	if _, err := fmt.Fprintf(to, "ALTER DATABASE COLLATE %s;\n", collation[0]); err != nil {
		return err
	}
	for _, args := range dumps {
		reader, writer := io.Pipe()
		go func() {
			writer.CloseWithError(t.run(ctx, nil, writer, "mariadb-dump", append([]string{"--skip-dump-date"}, args...)...))
		}()
		err := copyWithoutDefiners(to, reader)
		if reader.Close(); err != nil {
			return err
		}
	}
	_, err = io.WriteString(to, dumpTrailer)
	return err
}

func copyWithoutDefiners(to io.Writer, from io.Reader) error {
	reader, writer := bufio.NewReader(from), bufio.NewWriter(to)
	for {
		line, err := reader.ReadBytes('\n')
		if match := definer.FindSubmatch(line); match != nil {
			line = slices.Concat(match[1], line[len(match[0]):])
		}
		if _, err := writer.Write(line); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			return writer.Flush()
		} else if err != nil {
			return err
		}
	}
}

func checkComplete(name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	_, _ = file.Seek(-int64(len(dumpTrailer)), io.SeekEnd) // fails for a shorter file, which then differs
	if end, err := io.ReadAll(file); err != nil || !bytes.Equal(end, []byte(dumpTrailer)) {
		return errors.Join(errors.New("the dump is incomplete, or is not one of mesh-mysql"), err)
	}
	return nil
}

// load runs a dump as the database's loader.
func (t tool) load(ctx context.Context, database, dump string) error {
	file, err := os.Open(dump)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := t.exec(ctx, "CREATE USER IF NOT EXISTS "+loaderAccount(database), grantAll(database, loaderAccount(database))); err != nil {
		return err
	}
	return t.run(ctx, file, io.Discard, "mariadb", append([]string{"--user=" + loaderUser(database), "--database=" + database}, scriptOptions...)...)
}
