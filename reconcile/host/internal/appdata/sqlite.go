package appdata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/shortlist"
)

const (
	// sqliteUser is nobody. An application wrote the files, and a journal can name other files for SQLite to delete.
	sqliteUser = 65534
	// SQLite's result codes, which are the exit codes of its shell.
	sqliteCorrupt     = 11
	sqliteNotDatabase = 26
)

// errNeedsApplication means that SQLite reads a file, but cannot check it.
var errNeedsApplication = errors.New("the check needs a collation, function or extension of the application")

// checkSQLiteFiles checks each SQLite database of a restored snapshot. It moves them to workDir, which it deletes.
func checkSQLiteFiles(ctx context.Context, restored, workDir string) (notes []string, _ error) {
	names, hasServer, err := findDatabases(restored)
	if err != nil {
		return nil, err
	}
	if hasServer {
		notes = append(notes, "the files of a database server were downloaded, but not opened")
	}
	var unchecked []string
	for _, name := range names {
		shown := name[strings.Index(name, "/")+1:] // without the snapshot's top-level directory
		switch err := checkSQLiteFile(ctx, filepath.Join(restored, name), workDir); {
		case errors.Is(err, errNeedsApplication):
			unchecked = append(unchecked, shown)
		case err != nil:
			return nil, fmt.Errorf("SQLite file %s: %w", shown, err)
		}
	}
	if len(unchecked) > 0 {
		notes = append(notes, fmt.Sprintf("only the schema of %s was read, because %v", shortlist.Join(unchecked, ", ", 3), errNeedsApplication))
	}
	return notes, nil
}

// findDatabases lists the SQLite files, and reports whether there is a server's data directory too.
func findDatabases(dir string) (names []string, hasServer bool, _ error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, false, err
	}
	defer root.Close()
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, dir+"/")
		hasServer = hasServer || slices.Contains(mountdata.ServerFiles, filepath.Base(name))
		if header, _ := mountdata.ReadHeader(root, name); mountdata.IsSQLite(header) {
			names = append(names, name)
		}
		return err
	})
	return names, hasServer, err
}

// checkSQLiteFile lets SQLite recover a database from its journal, as the application would, and then check it.
func checkSQLiteFile(ctx context.Context, file, workDir string) error {
	defer os.RemoveAll(workDir)
	database := filepath.Join(workDir, "database")
	err := errors.Join(os.Mkdir(workDir, 0o700), os.Chown(workDir, sqliteUser, sqliteUser))
	for _, suffix := range []string{"", "-wal", "-journal"} {
		if info, _ := os.Lstat(file + suffix); info != nil && info.Mode().IsRegular() {
			err = errors.Join(err, os.Chmod(file+suffix, 0o600), os.Chown(file+suffix, sqliteUser, sqliteUser), os.Rename(file+suffix, database+suffix))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNotChecked, err)
	}
	out, code, err := runSQLite(ctx, database, "PRAGMA integrity_check(3)")
	switch {
	case err != nil:
		return err
	case code == 0 && out == "ok":
		return checkWholePages(ctx, database)
	case code == 0, code == sqliteCorrupt, code == sqliteNotDatabase:
		return fmt.Errorf("it is damaged: %s", out)
	}
	// Some versions exit with 1 for every error. The file is at fault if the check compiles, or if not even its schema can be read.
	_, compiled, compileErr := runSQLite(ctx, database, "EXPLAIN PRAGMA integrity_check")
	_, read, err := runSQLite(ctx, database, "SELECT count(*) FROM sqlite_master")
	if err := errors.Join(compileErr, err); err != nil {
		return err
	}
	if compiled == 0 || read != 0 {
		return fmt.Errorf("it is damaged: %s", out)
	}
	return errNeedsApplication
}

// checkWholePages finds a file that ends within its last page. SQLite reads the rest as zeros, which can pass its check.
func checkWholePages(ctx context.Context, database string) error {
	out, _, err := runSQLite(ctx, database, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
	expected, parseErr := strconv.ParseInt(out, 10, 64)
	info, statErr := os.Stat(database)
	if err := errors.Join(err, parseErr, statErr); err != nil {
		return fmt.Errorf("%w: %w", errNotChecked, err)
	}
	if info.Size() < expected {
		return fmt.Errorf("it is damaged: it has %d of %d bytes", info.Size(), expected)
	}
	return nil
}

// runSQLite returns the start of the shell's output, and its exit code.
func runSQLite(ctx context.Context, database, statement string) (out string, code int, _ error) {
	cmd := exec.CommandContext(ctx, "sqlite3", "-batch", "-init", os.DevNull, "-cmd", "PRAGMA trusted_schema = OFF", database, statement)
	cmd.Dir, cmd.Env = "/", []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Credential:  &syscall.Credential{Uid: sqliteUser, Gid: sqliteUser},
		AmbientCaps: []uintptr{unix.CAP_DAC_READ_SEARCH}, // the scratch directory is private
	}
	output, err := cmd.CombinedOutput()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return "", 0, fmt.Errorf("%w: install sqlite3 on the node", errNotChecked)
	case cmd.ProcessState == nil || !cmd.ProcessState.Exited():
		return "", 0, fmt.Errorf("%w: run sqlite3: %w", errNotChecked, err)
	}
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(string(output)), " ")), cmd.ProcessState.ExitCode(), nil
}
