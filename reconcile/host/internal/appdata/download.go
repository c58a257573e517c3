package appdata

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
)

// dumpHeadSize is how much of a dump is retained in memory. Most tables of contents are far shorter.
const dumpHeadSize = 4 << 20

// dumpDownload is a read of a saved dump that is in progress. The caller must close it.
type dumpDownload struct {
	head []byte // has been read from rest
	rest *io.PipeReader
	// close stops the download, and returns its error. It can be repeated.
	close func() error
}

func (t *task) startDownload(ctx context.Context, part api.BackupPart) dumpDownload {
	reader, writer := io.Pipe()
	ctx, stop := context.WithCancel(ctx)
	dumped := make(chan error, 1)
	go func() {
		err := t.copyDump(ctx, part, writer)
		writer.CloseWithError(err)
		dumped <- err
	}()
	return dumpDownload{rest: reader, close: sync.OnceValue(func() error {
		reader.Close()
		stop()
		return <-dumped
	})}
}

// prefetchedDump serves the reads of a dump's table of contents and its first load from one download. Each further download
// would start restic again, which takes about half a second of CPU to derive its key.
type prefetchedDump struct {
	download dumpDownload
	// head waits for the first [dumpHeadSize] bytes.
	head  func() ([]byte, error)
	taken bool
}

func newPrefetchedDump(download dumpDownload) *prefetchedDump {
	head := sync.OnceValues(func() ([]byte, error) { return io.ReadAll(io.LimitReader(download.rest, dumpHeadSize)) })
	return &prefetchedDump{download: download, head: head}
}

// take returns the download from its first byte. Only one caller can have it.
func (p *prefetchedDump) take() (dumpDownload, error) {
	p.taken = true
	head, err := p.head()
	if err != nil {
		return dumpDownload{}, err
	}
	return dumpDownload{head: head, rest: p.download.rest, close: p.download.close}, nil
}

// openDump returns the prefetched download to the first caller that reads all of it, and otherwise starts another.
func (d databaseCopier) openDump(ctx context.Context, readAll bool) (dumpDownload, error) {
	if readAll && d.prefetched != nil && !d.prefetched.taken {
		return d.prefetched.take()
	}
	return d.startDownload(ctx, d.part), nil
}

// pipeDump pipes the dump to a program. Unless readAll is set, the download stops when the program exits.
func (d databaseCopier) pipeDump(ctx context.Context, readAll bool, program ...string) error {
	dump, err := d.openDump(ctx, readAll)
	if err != nil {
		return err
	}
	err = d.exec(ctx, io.MultiReader(bytes.NewReader(dump.head), dump.rest), io.Discard, program...)
	if err == nil && readAll {
		// This returns restic's error, if any. The engine may still be reading its input, and only the pipe allows two readers.
		_, err = io.Copy(io.Discard, dump.rest)
	}
	dumpErr := dump.close()
	if dumpErr != nil && errors.Is(err, dumpErr) {
		return dumpErr
	}
	return err
}

// readPrefetchedHead returns what pg_restore prints from the table of contents. If that has not been prefetched or is longer than
// the head, ok is false, and the caller must download the dump.
func (d databaseCopier) readPrefetchedHead(ctx context.Context, options ...string) (text string, ok bool) {
	if d.prefetched == nil {
		return "", false
	}
	head, err := d.prefetched.head()
	if err != nil {
		return "", false
	}
	// Podman can drop the end of the output of a program that leaves input unread.
	program := append([]string{"sh", "-c", `pg_restore --no-owner --file=- "$@" && cat >/dev/null`, "sh"}, options...)
	var out bytes.Buffer
	if err := d.exec(ctx, bytes.NewReader(head), &out, program...); err != nil {
		return "", false
	}
	return out.String(), true
}
