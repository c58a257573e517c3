package git

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/klauspost/compress/flate"
)

var errDamagedPack = errors.New("damaged pack")

// packReader reads the objects of a git pack sequentially. It skips the pack and zlib checksums. This is safe
// because each object's hash is computed from the received bytes, so a lookup never finds a corrupt object.
type packReader struct {
	source    io.Reader
	in        *bufio.Reader // an io.ByteReader, so that flate does not read past an object
	bytesRead int64         // includes bytes that are still buffered
	eof       bool
	inflater  io.ReadCloser // decompresses the current object
}

// objectHeader is the header of an object in a pack.
type objectHeader struct {
	offset     int64
	kind       plumbing.ObjectType
	size       int64         // uncompressed size
	baseOffset int64         // set for an OFSDeltaObject
	baseHash   plumbing.Hash // set for a REFDeltaObject
}

const packBuffer = 64 << 10

func newPackReader(source io.Reader) *packReader {
	p := &packReader{source: source}
	p.in = bufio.NewReaderSize(countingReader{p}, packBuffer)
	p.inflater = flate.NewReader(p.in)
	return p
}

// countingReader reads from a packReader's underlying stream, and records the number of bytes read and
// whether the stream has ended.
type countingReader struct{ *packReader }

func (c countingReader) Read(b []byte) (int, error) {
	n, err := c.source.Read(b)
	c.bytesRead += int64(n)
	c.eof = errors.Is(err, io.EOF)
	return n, err
}

// classifyError distinguishes a truncated pack from a corrupt one. Network and disk errors are returned
// unchanged.
func (p *packReader) classifyError(err error) error {
	var corrupt flate.CorruptInputError
	switch ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF); {
	case ended && p.eof && p.in.Buffered() == 0:
		return fmt.Errorf("pack is truncated after %d bytes", p.bytesRead)
	case ended, errors.As(err, &corrupt):
		return fmt.Errorf("%w: %w", errDamagedPack, err)
	}
	return err
}

// readHeader reads the pack header and returns the number of objects.
func (p *packReader) readHeader() (uint32, error) {
	var start [12]byte
	if _, err := io.ReadFull(p.in, start[:]); err != nil {
		return 0, p.classifyError(err)
	}
	if version := binary.BigEndian.Uint32(start[4:]); string(start[:4]) != "PACK" || version != 2 {
		return 0, fmt.Errorf("%w: invalid header %q", errDamagedPack, start[:8])
	}
	return binary.BigEndian.Uint32(start[8:]), nil
}

// seek moves to the object at offset. The source must be an io.Seeker.
func (p *packReader) seek(offset int64) error {
	if _, err := p.source.(io.Seeker).Seek(offset, io.SeekStart); err != nil {
		return err
	}
	p.bytesRead = offset
	p.in.Reset(countingReader{p})
	return nil
}

// nextEntry reads the next object's header. The caller must then read the object.
func (p *packReader) nextEntry() (objectHeader, error) {
	e := objectHeader{offset: p.bytesRead - int64(p.in.Buffered())}
	// If the pack has fewer objects than it declares, its checksum must not be read as a header.
	if rest, err := p.in.Peek(len(plumbing.ZeroHash) + 1); err != nil {
		_, _ = p.in.Discard(len(rest))
		return e, p.classifyError(err)
	}
	b, err := p.in.ReadByte()
	e.kind, e.size = plumbing.ObjectType(b>>4&7), int64(b&15)
	for shift := 4; err == nil && b&0x80 != 0; shift += 7 {
		if shift > 56 {
			return e, fmt.Errorf("%w: object size overflows", errDamagedPack)
		}
		b, err = p.in.ReadByte()
		e.size |= int64(b&0x7f) << shift
	}
	if err == nil {
		switch e.kind {
		case plumbing.OFSDeltaObject:
			e.baseOffset, err = p.readDeltaBaseDistance()
			e.baseOffset = e.offset - e.baseOffset
		case plumbing.REFDeltaObject:
			_, err = io.ReadFull(p.in, e.baseHash[:])
		case plumbing.CommitObject, plumbing.TreeObject, plumbing.BlobObject, plumbing.TagObject:
		default:
			return e, fmt.Errorf("%w: unknown object type %d", errDamagedPack, e.kind)
		}
	}
	if err != nil {
		return e, p.classifyError(err)
	}
	return e, nil
}

// readDeltaBaseDistance reads the header field of a Git OFS_DELTA object: the distance in bytes back to its
// base object in the pack. Git encodes it as a varint, but adds one before each 7-bit shift.
func (p *packReader) readDeltaBaseDistance() (int64, error) {
	b, err := p.in.ReadByte()
	n := int64(b & 0x7f)
	for err == nil && b&0x80 != 0 {
		if n > 1<<55 {
			return 0, fmt.Errorf("%w: delta offset overflows", errDamagedPack)
		}
		b, err = p.in.ReadByte()
		n = (n+1)<<7 | int64(b&0x7f)
	}
	return n, err
}

// readObject decompresses the current object. The caller must have reserved size bytes of memory.
func (p *packReader) readObject(size int64) ([]byte, error) {
	content := make([]byte, size)
	return content, p.inflateObject(size, func() error {
		_, err := io.ReadFull(p.inflater, content)
		return err
	})
}

// decompressObjectTo decompresses the current object into w.
func (p *packReader) decompressObjectTo(w io.Writer, size int64) error {
	return p.inflateObject(size, func() error {
		_, err := io.CopyN(w, p.inflater, size)
		return err
	})
}

// Sizes of the zlib framing around each object's deflate stream.
const (
	zlibHeader   = 2
	zlibChecksum = 4
)

// inflateObject decompresses the next object in the pack. The consume callback must read exactly size bytes
// from p.inflater. It is an error if the object is longer.
func (p *packReader) inflateObject(size int64, consume func() error) error {
	_, err := p.in.Discard(zlibHeader)
	if err == nil {
		err = p.inflater.(flate.Resetter).Reset(p.in, nil)
	}
	if err == nil {
		err = consume()
	}
	if err == nil {
		var more [1]byte
		if _, err = io.ReadFull(p.inflater, more[:]); err == nil {
			return fmt.Errorf("%w: object exceeds its declared size of %d bytes", errDamagedPack, size)
		}
		if errors.Is(err, io.EOF) {
			_, err = p.in.Discard(zlibChecksum)
		}
	}
	if err != nil {
		return p.classifyError(fmt.Errorf("decompress git object (%d bytes): %w", size, err))
	}
	return nil
}

// readChecksum reads the checksum at the end of the pack.
func (p *packReader) readChecksum() (sum plumbing.Hash, err error) {
	if _, err = io.ReadFull(p.in, sum[:]); err != nil {
		err = p.classifyError(err)
	}
	return sum, err
}
