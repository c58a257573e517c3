package ingress

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// encoding is a content coding and its idle encoders.
type encoding struct {
	name, tagSuffix string
	newCompressor   func() compressor
	idle            sync.Pool // of *encoder
}

type compressor interface {
	io.WriteCloser
	Flush() error
	Reset(io.Writer)
}

// The constructors fail only for invalid options.
var (
	zstdEncoding = &encoding{name: "zstd", tagSuffix: `-mesh-zstd"`, newCompressor: func() compressor {
		c, _ := zstd.NewWriter(nil,
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10), zstd.WithLowerEncoderMem(true))
		return c
	}}
	gzipEncoding = &encoding{name: "gzip", tagSuffix: `-mesh-gzip"`, newCompressor: func() compressor {
		c, _ := gzip.NewWriterLevel(nil, 3)
		return c
	}}
)

// encoder is the reusable state of an encodedBody.
type encoder struct {
	compressor
	output bytes.Buffer // holds the result of at most one read
}

// encodedBody compresses a response body. It holds nothing back between reads, so it delays no data if the application pauses.
type encodedBody struct {
	source   io.ReadCloser
	encoding *encoding
	encoder  *encoder // nil once closed
	inUse    *atomic.Int64
	err      error // returned after the output
}

// encode returns the compressed form of source. Closing it decrements inUse.
func (e *encoding) encode(source io.ReadCloser, inUse *atomic.Int64) io.ReadCloser {
	reused, _ := e.idle.Get().(*encoder)
	if reused == nil {
		reused = &encoder{compressor: e.newCompressor()}
	}
	reused.output.Reset()
	reused.Reset(&reused.output)
	return &encodedBody{source: source, encoding: e, encoder: reused, inUse: inUse}
}

func (b *encodedBody) Read(p []byte) (int, error) {
	if b.encoder.output.Len() == 0 && b.err == nil {
		b.err = b.compressNext(p)
	}
	n := copy(p, b.encoder.output.Next(len(p)))
	if b.encoder.output.Len() > 0 {
		return n, nil
	}
	return n, b.err // with the last data, which then needs no flush of its own
}

// compressNext ends the compressed data only at the source's end, so that a truncated response does not look complete.
func (b *encodedBody) compressNext(scratch []byte) error {
	n, readErr := b.source.Read(scratch)
	finish := b.encoder.Flush
	if errors.Is(readErr, io.EOF) {
		finish = b.encoder.Close
	}
	if _, err := b.encoder.Write(scratch[:n]); err != nil {
		return err
	}
	if err := finish(); err != nil {
		return err
	}
	return readErr
}

func (b *encodedBody) Close() error {
	if b.encoder != nil {
		b.encoding.idle.Put(b.encoder)
		b.encoder = nil
		b.inUse.Add(-1)
	}
	return b.source.Close()
}
