package backupstore

import (
	"context"
	"io"
	"sync"
)

// ReadPart calls read with the content of a part that was saved as a stream. It downloads the rest too, so that restic verifies all of it.
func (s Store) ReadPart(ctx context.Context, part Part, read func(io.Reader) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	reader, writer := io.Pipe()
	var download sync.WaitGroup
	download.Go(func() {
		err := s.Dump(ctx, part.Snapshot, StreamName(part.Kind), writer)
		if err != nil {
			cancel(err)
		}
		writer.CloseWithError(err)
	})
	err := read(reader)
	if err == nil {
		_, err = io.Copy(io.Discard, reader) // returns restic's error, if any
	}
	if err != nil && ctx.Err() != nil { // read would take a failed download for damaged content
		err = context.Cause(ctx)
	}
	reader.Close()
	cancel(nil)
	download.Wait()
	return err
}
