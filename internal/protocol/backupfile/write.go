package backupfile

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/internal/protocol/escrow"
)

// chunkSize is the number of bytes that the "age" encryption library encrypts at a time.
const chunkSize = 64 << 10

// Writer writes a backup sequentially.
type Writer struct {
	file       *countingWriter
	encrypted  io.WriteCloser
	plain      countingWriter
	compressor *zstd.Encoder
	entries    *tar.Writer
	modTime    time.Time
	contents   *Contents
	split      *Parts // receives the encrypted bytes of a split backup
}

// Create returns a Writer that encrypts a backup to the given public recovery key ("age1…").
func Create(w io.Writer, recipient string, at time.Time) (*Writer, error) {
	to, err := escrow.ParseRecipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("parse public recovery key %.70q: %w", recipient, err)
	}
	file := &countingWriter{Writer: w}
	encrypted, err := age.Encrypt(file, to)
	if err != nil {
		return nil, err
	}
	a := &Writer{file: file, encrypted: encrypted, plain: countingWriter{Writer: encrypted}, modTime: at, contents: &Contents{}}
	// Use the fastest level, because the large entries are already compressed.
	if a.compressor, err = zstd.NewWriter(&a.plain, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)); err != nil {
		return nil, err
	}
	a.entries = tar.NewWriter(a.compressor)
	return a, nil
}

// Add writes an entry of size bytes.
func (a *Writer) Add(name string, size int64, content io.Reader) error {
	err := a.entries.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: a.modTime, Format: tar.FormatPAX})
	if err == nil {
		_, err = io.Copy(a.entries, content)
	}
	if err == nil {
		err = a.entries.Flush()
	}
	if err != nil {
		return fmt.Errorf("write backup entry %s: %w", name, err)
	}
	return a.contents.add(name, nil)
}

// AddJSON writes an entry that contains document as JSON.
func (a *Writer) AddJSON(name string, document any) error {
	text, err := json.Marshal(document)
	if err != nil {
		return fmt.Errorf("encode backup entry %s: %w", name, err)
	}
	if err := a.Add(name, int64(len(text)), bytes.NewReader(text)); err != nil {
		return err
	}
	return a.contents.add(name, text)
}

// Check is [Contents.Check] for the entries written so far. The writer has no key with which to read them back.
func (a *Writer) Check() error { return a.contents.Check() }

// partSize is the number of bytes that [Parts] buffers before it writes an entry.
const partSize = 1 << 20

// Parts is an io.Writer for content whose size is not known in advance. A tar entry needs its size first, so
// Parts splits the content into chunks and writes each as an entry with the same name.
type Parts struct {
	to     *Writer
	name   string
	buffer bytes.Buffer
}

// Parts returns a writer that adds content of unknown size to the backup, split over several tar entries if
// necessary. The caller must close it.
func (a *Writer) Parts(name string) *Parts { return &Parts{to: a, name: name} }

func (p *Parts) Write(text []byte) (int, error) {
	p.buffer.Write(text)
	if p.buffer.Len() < partSize {
		return len(text), nil
	}
	return len(text), p.flush()
}

func (p *Parts) flush() error {
	defer p.buffer.Reset()
	return p.to.Add(p.name, int64(p.buffer.Len()), &p.buffer)
}

// Close flushes the buffered content.
func (p *Parts) Close() error {
	if p.buffer.Len() == 0 {
		return nil
	}
	return p.flush()
}

// Close finishes the backup. Without it, readers report the file as truncated.
func (a *Writer) Close() error {
	if a.split != nil {
		return a.entries.Close()
	}
	return a.endEncryption()
}

func (a *Writer) endEncryption() error {
	if err := a.entries.Close(); err != nil {
		return fmt.Errorf("close the backup's tar stream: %w", err)
	}
	if err := a.compressor.Close(); err != nil {
		return fmt.Errorf("finish compressing the backup: %w", err)
	}
	if err := a.padToChunk(); err != nil {
		return fmt.Errorf("pad the backup to a whole number of encryption chunks: %w", err)
	}
	if err := a.encrypted.Close(); err != nil {
		return fmt.Errorf("finish encrypting the backup: %w", err)
	}
	return nil
}

// Size returns the number of bytes written so far.
func (a *Writer) Size() int64 { return a.file.n }

// padToChunk pads the compressed stream so that it fills the current encryption chunk. The padding is a zstd
// skippable frame (RFC 8878, 3.1.2), which decompression ignores.
func (a *Writer) padToChunk() error {
	const head = 8
	left := chunkSize - a.plain.n%chunkSize
	if left < head {
		left += chunkSize
	}
	size := uint32(left - head)
	frame := make([]byte, left)
	copy(frame, []byte{0x50, 0x2a, 0x4d, 0x18, byte(size), byte(size >> 8), byte(size >> 16), byte(size >> 24)})
	_, err := a.plain.Write(frame)
	return err
}

type countingWriter struct {
	io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.n += int64(n)
	return n, err
}
