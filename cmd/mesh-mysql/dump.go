package main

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

	"github.com/mesh-control/mesh/internal/provider"
)

// dumpTrailer is the last line of a complete dump.
const dumpTrailer = "-- End of Mesh's dump\n"

// definer matches the definer of a view, trigger, routine or event. A row never matches, because its line breaks are escaped.
var definer = regexp.MustCompile("^((?:/\\*!\\d+ CREATE\\*/ )?/\\*!\\d+ |CREATE )DEFINER=`[^`]*`@`[^`]*`")

// Dump reads the InnoDB tables in one transaction.
func (t tool) Dump(ctx context.Context, database string, to io.Writer) error {
	return t.writeDump(ctx, database, to, []string{"--single-transaction", "--hex-blob", "--dump-history", "--routines", "--events", "--", database})
}

// dumpDefinitions writes everything in a database except its tables. It omits the views that are broken, which cannot be dumped.
func (t tool) dumpDefinitions(ctx context.Context, database string, to io.Writer) error {
	const workingViews = "information_schema.TABLES WHERE TABLE_TYPE = 'VIEW' AND TABLE_COMMENT = 'VIEW' AND "
	views, err := t.names(ctx, "TABLE_NAME", workingViews+equals("TABLE_SCHEMA", database))
	if err != nil {
		return err
	}
	all, err := t.names(ctx, "TABLE_NAME", "information_schema.VIEWS WHERE "+equals("TABLE_SCHEMA", database))
	if err != nil {
		return err
	}
	programs := []string{"--no-data", "--no-create-info", "--skip-lock-tables", "--routines", "--events", "--add-drop-trigger"}
	for _, view := range all {
		programs = append(programs, "--ignore-table="+database+"."+view)
	}
	dumps := [][]string{append(programs, "--", database)}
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
