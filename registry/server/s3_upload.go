package server

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/distribution/distribution/v3/registry/storage/driver"
)

// uploadPartSize is how much of an upload is buffered in memory.
const uploadPartSize = 8 << 20

// isUploadData reports whether name is the file that Distribution appends an upload to. S3 cannot append, so this file is
// stored as a directory of parts, each named after its offset. Any registry can then continue the upload.
func isUploadData(name string) bool {
	return path.Base(name) == "data" && path.Base(path.Dir(path.Dir(name))) == "_uploads"
}

func partName(upload string, offset int64) string { return fmt.Sprintf("%s/%020d", upload, offset) }

// uploadParts returns an upload's parts and their total size.
func (d *s3Driver) uploadParts(ctx context.Context, name string) (parts []driver.FileInfo, size int64, err error) {
	if parts, err = d.files(ctx, name+"/"); err != nil {
		return nil, 0, err
	}
	for _, part := range parts {
		if part.Path() != partName(name, size) {
			return nil, 0, fmt.Errorf("upload %s has no part at offset %d: two requests wrote to it at once", name, size)
		}
		size += part.Size()
	}
	return parts, size, nil
}

func (d *s3Driver) statUpload(ctx context.Context, name string) (driver.FileInfo, error) {
	parts, size, err := d.uploadParts(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, d.notFound(name)
	}
	return driver.FileInfoInternal{FileInfoFields: driver.FileInfoFields{Path: name, Size: size, ModTime: time.Now()}}, nil
}

func (d *s3Driver) readUpload(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	parts, _, err := d.uploadParts(ctx, name)
	if err != nil {
		return nil, err
	}
	reader, writer := io.Pipe()
	copyPart := func(part driver.FileInfo) error {
		content, err := d.Reader(ctx, part.Path(), offset)
		if err != nil {
			return err
		}
		defer content.Close()
		_, err = io.Copy(writer, content)
		return err
	}
	go func() {
		var err error
		for _, part := range parts {
			if err = copyPart(part); err != nil {
				break
			}
			offset = max(0, offset-part.Size())
		}
		writer.CloseWithError(err)
	}()
	return reader, nil
}

// Writer supports only uploads. Distribution writes all other files with PutContent.
func (d *s3Driver) Writer(ctx context.Context, name string, resume bool) (driver.FileWriter, error) {
	if !isUploadData(name) {
		return nil, driver.ErrUnsupportedMethod{DriverName: d.Name()}
	}
	w := &s3Upload{ctx: ctx, bucket: d, name: name}
	var err error
	if resume {
		_, w.stored, err = d.uploadParts(ctx, name)
	}
	return w, err
}

// s3Upload appends to an upload during one request.
type s3Upload struct {
	ctx    context.Context
	bucket *s3Driver
	name   string
	stored int64 // size of the parts in the bucket
	buffer []byte
}

func (w *s3Upload) Size() int64 { return w.stored + int64(len(w.buffer)) }

func (w *s3Upload) Write(p []byte) (int, error) {
	// Flush first, so that a failure consumes nothing and Size stays equal to what Distribution has hashed.
	if len(w.buffer)+len(p) > uploadPartSize {
		if err := w.Commit(w.ctx); err != nil {
			return 0, err
		}
	}
	w.buffer = append(w.buffer, p...)
	return len(p), nil
}

// Commit stores the buffer as the next part.
func (w *s3Upload) Commit(ctx context.Context) error {
	if len(w.buffer) == 0 {
		return nil
	}
	if err := w.bucket.PutContent(ctx, partName(w.name, w.stored), w.buffer); err != nil {
		return err
	}
	w.stored, w.buffer = w.Size(), w.buffer[:0]
	return nil
}

func (w *s3Upload) Close() error { return w.Commit(w.ctx) }

// Cancel discards the buffer. Distribution then deletes the upload's directory, which holds the parts.
func (w *s3Upload) Cancel(context.Context) error {
	w.buffer = nil
	return nil
}
