package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/go-git/go-git/v5/plumbing/storer"
)

// receivePack reads a git packfile and returns a store of its objects, plus a function that releases the
// store. Objects are kept in memory if they fit, and on disk otherwise. Their sizes are not known in advance,
// so the packfile is always copied to a temporary directory as well.
func (c *Client) receivePack(ctx context.Context, address string, pack io.Reader) (storer.EncodedObjectStorer, func() error, error) {
	if err := os.MkdirAll(c.config.Dir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create directory for git packfiles: %w", err)
	}
	dir, err := os.MkdirTemp(c.config.Dir, packDirPrefix)
	if err != nil {
		return nil, nil, fmt.Errorf("create directory for git packfiles: %w", err)
	}
	remove := func() error { return os.RemoveAll(dir) }
	objects, closeFiles, err := c.storePackObjects(ctx, address, pack, dir)
	if err != nil {
		return nil, nil, errors.Join(err, remove())
	}
	return objects, func() error { return errors.Join(closeFiles(), remove()) }, nil
}

// storePackObjects reads a git pack into an object store. It unpacks the objects into memory if they fit, and
// otherwise indexes the pack on disk in dir. The returned function closes the store.
func (c *Client) storePackObjects(ctx context.Context, address string, pack io.Reader, dir string) (storer.EncodedObjectStorer, func() error, error) {
	spool, err := os.Create(filepath.Join(dir, "pack"))
	if err != nil {
		return nil, nil, fmt.Errorf("create pack file: %w", err)
	}
	defer spool.Close()
	received := &limitedPackReader{reader: pack, remaining: c.config.MaxBytes, ctx: ctx, address: address, received: c.config.OnReceive}
	inMemory := newObjectStore(c.config.MemoryBytes, filepath.Join(dir, "large"))
	err = unpackToStore(ctx, address, spillFactor*c.config.MemoryBytes, io.TeeReader(received, spool), inMemory)
	switch {
	case err == nil:
		return inMemory, func() error { return nil }, os.Remove(spool.Name())
	case !errors.Is(err, errStoreFull):
		return nil, nil, err
	}
	if err := os.RemoveAll(inMemory.dir); err != nil {
		return nil, nil, err
	}
	if _, err := io.Copy(spool, received); err != nil {
		return nil, nil, err
	}
	if err := indexPack(ctx, address, maxInflation*c.config.MaxBytes, spool, dir); err != nil {
		return nil, nil, err
	}
	onDisk := openGitDirectory(dir)
	return onDisk, onDisk.Close, nil
}

// classifyDiskError gives local file system errors their own reasons, so that they are not blamed on the
// remote.
func (c *Client) classifyDiskError(address string, err error) error {
	var file *fs.PathError
	switch {
	case !errors.As(err, &file):
		return err
	case errors.Is(file, syscall.ENOSPC), errors.Is(file, syscall.EDQUOT):
		return Errorf(DiskShort, "fetch %s: the local disk that holds directory %s is full", address, c.config.Dir)
	}
	return Errorf(WorkingDirectory, "fetch %s: cannot store fetched data on the local disk: %v", address, file)
}

// limitedPackReader fails once the size limit is exceeded or ctx is done.
type limitedPackReader struct {
	reader    io.Reader
	remaining int64
	ctx       context.Context //nolint:containedctx // lives for one read
	address   string
	received  func(bytes int)
}

func (c *limitedPackReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := c.reader.Read(p)
	c.received(n)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF // leave it to packReader to report that the pack is truncated
	}
	c.remaining -= int64(n)
	if c.remaining < 0 {
		return n, Errorf(TooLarge, "%s: pack exceeds the download size limit", c.address)
	}
	return n, err
}
