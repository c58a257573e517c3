package backupfile

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// Errors that describe an unusable backup file.
var (
	ErrNoBackup = errors.New("not a Mesh backup")
	ErrKey      = errors.New("backup was encrypted for another recovery key")
	ErrCut      = errors.New("backup is truncated")
	ErrDamaged  = errors.New("backup is damaged")
)

// maxJSONEntryBytes is the maximum number of bytes that [Reader.JSON] reads.
const maxJSONEntryBytes = 64 << 20

// Reader reads a backup sequentially. [Reader.Next] advances to an entry, and Read returns its content.
type Reader struct {
	file         encryptedFile
	plain        errorRecorder
	decompressor *zstd.Decoder
	entries      *tar.Reader
	peeked       *tar.Header // header that [Reader.Joined] has already read; the next call to Next uses it
}

// Open returns a Reader that decrypts file with key. If the file is not a usable backup, errors from Open and
// from the Reader wrap [ErrNoBackup], [ErrKey], [ErrCut] or [ErrDamaged].
func Open(file io.Reader, key Key) (*Reader, error) {
	r := &Reader{file: encryptedFile{Reader: file}}
	plain, err := age.Decrypt(&r.file, key.identity)
	var wrongKey *age.NoIdentityMatchError
	switch {
	case errors.As(err, &wrongKey):
		return nil, ErrKey
	case err != nil && r.file.readErr != nil:
		return nil, r.file.readErr
	case err != nil && !r.file.hasAgeHeader():
		return nil, ErrNoBackup
	case err != nil && r.file.atEOF:
		return nil, ErrCut
	case err != nil:
		return nil, fmt.Errorf("%w in its header: %w", ErrDamaged, err)
	}
	r.plain.Reader = plain
	if r.decompressor, err = zstd.NewReader(&r.plain, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(256<<20)); err != nil {
		return nil, r.classifyError(err)
	}
	r.entries = tar.NewReader(r.decompressor)
	return r, nil
}

// Close releases the Reader's resources. It does not close the underlying file.
func (r *Reader) Close() { r.decompressor.Close() }

// Next advances to the next entry and returns its name and size. It returns io.EOF only after decryption has
// verified that the whole backup file is intact.
func (r *Reader) Next() (name string, size int64, err error) {
	if header := r.peeked; header != nil {
		r.peeked = nil
		return header.Name, header.Size, nil
	}
	header, err := r.entries.Next()
	if r.decompressor == nil && errors.Is(err, io.EOF) { // the outer stream of a split backup
		return "", 0, io.EOF
	}
	if errors.Is(err, io.EOF) && r.plain.readErr == nil {
		if _, err := io.Copy(io.Discard, r.decompressor); err != nil {
			return "", 0, r.classifyError(err)
		}
		if _, err := io.Copy(io.Discard, &r.plain); err != nil {
			return "", 0, r.classifyError(err)
		}
		return "", 0, io.EOF
	}
	if err != nil {
		return "", 0, r.classifyError(err)
	}
	return header.Name, header.Size, nil
}

func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.entries.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = r.classifyError(err)
	}
	return n, err
}

// Joined returns a reader that concatenates the current entry and the following entries with the same name.
// See [Writer.Parts].
func (r *Reader) Joined(name string) io.Reader { return &joinedReader{r, name} }

type joinedReader struct {
	*Reader
	name string
}

func (j *joinedReader) Read(p []byte) (int, error) {
	for {
		if j.peeked != nil {
			return 0, io.EOF
		}
		n, err := j.Reader.Read(p)
		if !errors.Is(err, io.EOF) {
			return n, err
		}
		if n > 0 {
			return n, nil // hide io.EOF, because the data may continue in the next tar entry
		}
		name, size, err := j.Next()
		if err != nil {
			return 0, err
		}
		if name != j.name {
			j.peeked = &tar.Header{Name: name, Size: size}
		}
	}
}

// JSON decodes the current entry as JSON.
func (r *Reader) JSON(into any) error {
	text, err := io.ReadAll(io.LimitReader(r, maxJSONEntryBytes))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// classifyError maps a read error to one of this package's errors. Corruption always makes decryption fail.
// So if decryption succeeded and zstd or tar failed, the file is intact but is not a backup.
func (r *Reader) classifyError(err error) error {
	if r.file.readErr != nil {
		return r.file.readErr
	}
	if r.plain.readErr == nil {
		return fmt.Errorf("%w: %w", ErrNoBackup, err)
	}
	endsInsideChunk := r.file.atEOF && !r.file.endsOnChunkBoundary()
	if errors.Is(r.plain.readErr, io.ErrUnexpectedEOF) || endsInsideChunk {
		return ErrCut
	}
	return fmt.Errorf("%w, somewhere before byte %d", ErrDamaged, r.file.n)
}

// errorRecorder records a reader's last error, because the zstd and tar readers that consume it may wrap or
// hide the error.
type errorRecorder struct {
	io.Reader
	readErr error
}

func (n *errorRecorder) Read(p []byte) (int, error) {
	count, err := n.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		n.readErr = err
	}
	return count, err
}

// encryptedFile reads the encrypted backup file. It records the file's header and length, so that a
// decryption error can say whether the file is truncated or corrupt.
type encryptedFile struct {
	io.Reader
	n       int64
	atEOF   bool
	readErr error // an I/O error, as opposed to invalid content
	head    []byte
}

func (s *encryptedFile) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	s.n += int64(n)
	if room := maxHeaderSize - len(s.head); room > 0 {
		s.head = append(s.head, p[:min(n, room)]...)
	}
	if errors.Is(err, io.EOF) {
		s.atEOF = true
	} else if err != nil {
		s.readErr = err
	}
	return n, err
}

// Sizes in an age-encrypted file, in bytes.
const (
	maxHeaderSize = 4 << 10
	nonceSize     = 16
	chunkOverhead = 16
)

const ageMagic = "age-encryption.org/v1\n"

func (s *encryptedFile) hasAgeHeader() bool {
	endsInsideHeader := s.atEOF && len(s.head) > 0 && bytes.HasPrefix([]byte(ageMagic), s.head)
	return bytes.HasPrefix(s.head, []byte(ageMagic)) || endsInsideHeader
}

// endsOnChunkBoundary reports whether the file ends exactly at the end of a full-size encryption chunk. Call
// it only after reading the whole file.
func (s *encryptedFile) endsOnChunkBoundary() bool {
	mac := bytes.Index(s.head, []byte("\n--- "))
	if mac < 0 {
		return false
	}
	line := bytes.IndexByte(s.head[mac+1:], '\n')
	return line >= 0 && (s.n-int64(mac+1+line+1)-nonceSize)%(chunkSize+chunkOverhead) == 0
}
