package appdata

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// uploadsDirectory, in the host's state, has a directory MODULE.PROVIDER.ID for each upload. The name keeps an import from
	// reading another module's dump, or one that was converted for another client.
	uploadsDirectory = "database-uploads"
	uploadScript     = "script"    // the converted dump
	uploadPlan       = "plan.json" // an [importPlan]; it exists once the script is complete
	uploadProgress   = "progress"  // the percentage of the script that an import has read

	uploadLifetime = 6 * time.Hour
	followInterval = 2 * time.Second
)

func (d databaseCopier) uploadDirectory(id string) (string, error) {
	for _, name := range []string{d.Module, d.part.Provider, id} {
		if !namePattern.MatchString(name) {
			return "", command.Refuse(command.Malformed, "invalid name %.70q of an upload", name)
		}
	}
	return filepath.Join(d.StateDir, uploadsDirectory, d.Module+"."+d.part.Provider+"."+id), nil
}

// receive checks and stores a dump, and prints an [api.DumpUpload].
func (d databaseStream) receive(ctx context.Context, dump io.Reader, result io.Writer) (err error) {
	id := strings.ToLower(rand.Text())
	dir, err := d.uploadDirectory(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.RemoveAll(dir)
		}
	}()
	script, err := os.Create(filepath.Join(dir, uploadScript))
	if err != nil {
		return err
	}
	summary, err := d.convert(ctx, &uploadWriter{file: script}, dump)
	if err == nil {
		err = script.Sync()
	}
	if err := errors.Join(err, script.Close()); err != nil {
		return err
	}
	plan, err := d.planImport(ctx, summary)
	if err != nil {
		return err
	}
	if err := files.WriteJSON(filepath.Join(dir, uploadPlan), plan); err != nil {
		return err
	}
	return json.NewEncoder(result).Encode(api.DumpUpload{ID: id, Node: d.Node, Notes: plan.Notes})
}

// uploadWriter fails unless the disk has room to load what has been written, at about the same size.
type uploadWriter struct {
	file    *os.File
	written int64
}

func (w *uploadWriter) Write(p []byte) (int, error) {
	w.written += int64(len(p))
	if err := mirror.CheckSpace(filepath.Dir(w.file.Name()), w.written); err != nil {
		return 0, fmt.Errorf("store the dump: %w; free space on the database's node", err)
	}
	return w.file.Write(p)
}

func (d databaseStream) convert(ctx context.Context, script io.Writer, dump io.Reader) (dbdump.Summary, error) {
	content, format, err := dbdump.Open(dump, d.grant.Provision)
	switch {
	case err != nil:
		return dbdump.Summary{}, err
	case format.Archive != "":
		return d.convertArchive(ctx, script, content, format)
	case d.grant.Part.Tool == "":
		return dbdump.ConvertPostgreSQL(script, content, d.part.Name)
	case d.grant.Provision == dbdump.MySQL:
		return dbdump.ConvertMySQL(script, content)
	}
	_, err = io.Copy(script, content) // mesh-redis checks a dump when it stages it
	return dbdump.Summary{}, err
}

// convertArchive has the server's pg_restore print an archive as SQL. It connects to no database.
func (d databaseStream) convertArchive(ctx context.Context, script io.Writer, archive io.Reader, format dbdump.Format) (dbdump.Summary, error) {
	if err := d.checkArchiveVersion(ctx, format); err != nil {
		return dbdump.Summary{}, err
	}
	input, feed := io.Pipe()
	defer input.Close()
	go func() {
		feed.CloseWithError(format.CopyArchive(feed, archive))
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sql, output := io.Pipe()
	defer sql.Close()
	go func() {
		err := d.exec(ctx, input, output, "pg_restore", "--format="+format.Archive, "--create", "--file=-")
		if err != nil {
			err = fmt.Errorf("read the archive, which may be truncated or damaged: %w", err)
		} else {
			_, err = io.Copy(io.Discard, input) // the archive's end may still be missing
		}
		output.CloseWithError(err)
	}()
	return dbdump.ConvertPostgreSQL(script, sql, d.part.Name)
}

func (d databaseStream) checkArchiveVersion(ctx context.Context, format dbdump.Format) error {
	text, err := d.psql(ctx, "postgres", `SELECT current_setting('server_version_num')::int / 10000;`)
	if err != nil {
		return err
	}
	major, err := strconv.Atoi(text)
	if err != nil {
		return fmt.Errorf("read the server's version: %w", err)
	}
	if major < format.MinVersion {
		return fmt.Errorf("the archive is from pg_dump %d or later, which the server's PostgreSQL %d cannot read; "+
			"convert it with that version's pg_restore --file=dump.sql ARCHIVE, and import dump.sql", format.MinVersion, major)
	}
	return nil
}

func (d databaseStream) discard() error {
	dir, err := d.uploadDirectory(d.grant.Upload)
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// follow prints an import's progress until its upload is deleted.
func (d databaseStream) follow(ctx context.Context, to io.Writer) error {
	dir, err := d.uploadDirectory(d.grant.Upload)
	if err != nil {
		return err
	}
	for last := []byte(nil); exists(dir) && backoff.Sleep(ctx, followInterval); {
		if line, _ := os.ReadFile(filepath.Join(dir, uploadProgress)); len(line) > 0 && !bytes.Equal(line, last) {
			if _, err := to.Write(line); err != nil {
				return err
			}
			last = line
		}
	}
	return nil
}

// ExpireUploads deletes the dumps that no import has used.
func ExpireUploads(stateDir string, now time.Time) (failures error) {
	uploads, _ := os.ReadDir(filepath.Join(stateDir, uploadsDirectory)) // most nodes have none
	for _, upload := range uploads {
		dir := filepath.Join(stateDir, uploadsDirectory, upload.Name())
		if info, err := os.Stat(filepath.Join(dir, uploadScript)); err == nil && now.Sub(info.ModTime()) > uploadLifetime {
			failures = errors.Join(failures, os.RemoveAll(dir))
		}
	}
	return failures
}
