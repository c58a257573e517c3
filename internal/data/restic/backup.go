package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// exitIncomplete is restic's exit code for a snapshot that lacks some files.
const exitIncomplete = 3

// Labels identify a snapshot. Restic skips the files that are unchanged since the host's last snapshot of the path.
type Labels struct {
	Host string
	Tags []string // must not contain commas
}

// Summary describes a new snapshot.
type Summary struct {
	Snapshot string `json:"snapshot_id"` // may be abbreviated
	Bytes    int64  `json:"total_bytes_processed"`
}

// BackUpPath writes a snapshot whose only top-level entry is the file or directory at path. Files may be deleted
// meanwhile, but an unreadable one is an error. It omits the files that match a pattern in exclude.
func (r Repository) BackUpPath(ctx context.Context, labels Labels, path string, exclude ...string) (summary Summary, err error) {
	dir, vanished, others := filepath.Dir(path), 0, 0
	var args []string
	for _, pattern := range exclude {
		args = append(args, "--exclude", pattern)
	}
	c := call{args: append(args, "--", filepath.Base(path)), dir: dir, onError: func(line string) bool {
		switch item, errno := parseFileError(line); {
		case item == "":
		case errno == syscall.ENOENT || isMissing(dir, item):
			vanished++
			return false
		default:
			others++
		}
		return true
	}}
	err = r.retryUnlocked(ctx, func() (err error) {
		summary, err = r.backUp(ctx, labels, c)
		return err
	})
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == exitIncomplete && summary.Snapshot != "" && vanished > 0 && others == 0 {
		err = nil
	}
	return summary, err
}

func isMissing(dir, name string) bool {
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	_, err := os.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// BackUpStream writes a snapshot of one file, whose content comes from write. It may call write twice.
//
// Restic takes the end of its input for the end of the file. If this process is killed, restic may therefore store a
// truncated file, so trust only the snapshots that this method has returned.
func (r Repository) BackUpStream(ctx context.Context, labels Labels, name string, write func(context.Context, io.Writer) error) (summary Summary, err error) {
	err = r.retryUnlocked(ctx, func() (err error) {
		summary, err = r.backUpStreamOnce(ctx, labels, name, write)
		return err
	})
	return summary, err
}

func (r Repository) backUpStreamOnce(ctx context.Context, labels Labels, name string, write func(context.Context, io.Writer) error) (Summary, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return Summary{}, err
	}
	defer writer.Close()
	streaming, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	written := make(chan error, 1)
	go func() {
		err := write(streaming, writer)
		if err == nil {
			err = writer.Close()
		} else {
			cancel(err) // interrupt restic while its input is still open
		}
		written <- err
	}()
	summary, err := r.backUp(streaming, labels, call{args: []string{"--stdin", "--stdin-filename", name}, stdin: reader})
	cancel(nil)
	reader.Close()
	if writeErr := <-written; writeErr != nil && (err == nil || errors.Is(err, writeErr)) {
		return Summary{}, writeErr
	}
	return summary, err
}

func (r Repository) backUp(ctx context.Context, labels Labels, c call) (summary Summary, err error) {
	c.args = append([]string{"backup", "--json", "--host", labels.Host, "--tag", strings.Join(labels.Tags, ",")}, c.args...)
	c.stdout = &lineWriter{onLine: func(line string) {
		var message Summary
		if json.Unmarshal([]byte(line), &message) == nil && message.Snapshot != "" {
			summary = message
		}
	}}
	if err = r.run(ctx, c); err == nil && summary.Snapshot == "" {
		err = fmt.Errorf("restic backup reported no snapshot of %s", c.args[len(c.args)-1])
	}
	return summary, err
}
