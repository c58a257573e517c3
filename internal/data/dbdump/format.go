package dbdump

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
)

// The provisions whose dumps this package knows.
const (
	PostgreSQL = "postgresql"
	MySQL      = "mysql"
	Redis      = "redis"
)

// HeadBytes is how much of a dump [Detect] needs.
const HeadBytes = 64 << 10

// ErrTruncated means that the end of a dump is missing.
var ErrTruncated = errors.New("the dump is truncated")

var (
	errNoTables         = errors.New("the dump has no table, so it would only empty the database; check the database's name in the command that wrote it")
	errEmpty            = errors.New("the dump has no statements; check the command that wrote it")
	errSeveralDatabases = errors.New("the dump has several databases; dump only the one that the module needs")
)

func truncated(detail string) error {
	return fmt.Errorf("%w: %s; write or copy it again", ErrTruncated, detail)
}

// Format describes a dump.
type Format struct {
	Provision string // empty for SQL that names no server
	Archive   string // "custom" or "tar" if pg_restore must read it
	// MinVersion is the first major version of pg_restore that can read the archive.
	MinVersion int
}

const (
	gzipMagic      = "\x1f\x8b"
	byteOrderMark  = "\xef\xbb\xbf"
	tarHeaderBytes = 512
)

var (
	// serverSign matches the first line that shows who wrote a dump. Its group is set for PostgreSQL.
	serverSign = regexp.MustCompile("(?m)^(?:(-- PostgreSQL database )|-- (?:MySQL|MariaDB) dump|/\\*M?!\\d{5}|CREATE TABLE `)")
	// otherFormats maps the first bytes of files that cannot be imported to their names.
	otherFormats = map[string]string{
		"PK\x03\x04": "zip", "BZh": "bzip2", "\xfd7zXZ": "xz", "\x28\xb5\x2f\xfd": "zstd", "\x04\x22\x4d\x18": "lz4",
		"\xff\xfe": "UTF-16", "SQLite format 3": "SQLite",
	}
)

// Detect identifies a dump by its first bytes, which may be compressed.
func Detect(head []byte) Format {
	if unzipped, err := gzip.NewReader(bytes.NewReader(head)); err == nil {
		head, _ = io.ReadAll(io.LimitReader(unzipped, HeadBytes)) // the head ends within the stream
	}
	archive := "custom"
	if bytes.HasPrefix(head, []byte("toc.dat\x00")) && len(head) > tarHeaderBytes {
		archive, head = "tar", head[tarHeaderBytes:]
	}
	if version, found := bytes.CutPrefix(head, []byte("PGDMP")); found && len(version) > 1 {
		return Format{Provision: PostgreSQL, Archive: archive, MinVersion: firstReader(version[1])}
	}
	switch sign := serverSign.FindSubmatch(head); {
	case bytes.HasPrefix(head, []byte("REDIS")):
		return Format{Provision: Redis}
	case sign == nil:
		return Format{}
	case sign[1] != nil:
		return Format{Provision: PostgreSQL}
	}
	return Format{Provision: MySQL}
}

// firstReader returns the PostgreSQL release that introduced archive version 1.minor.
func firstReader(minor byte) int {
	switch {
	case minor > 16:
		return 19 // or a later one: 18 still writes 1.16
	case minor == 16:
		return 17
	case minor == 15:
		return 16
	}
	return 0
}

// Open returns the uncompressed content of a dump. It refuses one that is not for the provision.
func Open(dump io.Reader, provision string) (io.Reader, Format, error) {
	content := bufio.NewReaderSize(&stickyReader{from: dump}, HeadBytes)
	if magic, _ := content.Peek(len(gzipMagic)); string(magic) == gzipMagic {
		unzipped, err := gzip.NewReader(content)
		if err != nil {
			return nil, Format{}, fmt.Errorf("read the dump's gzip header: %w", err)
		}
		content = bufio.NewReaderSize(&stickyReader{from: unzipped}, HeadBytes)
	}
	head, err := content.Peek(HeadBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, Format{}, err
	}
	for magic, name := range otherFormats {
		if bytes.HasPrefix(head, []byte(magic)) {
			return nil, Format{}, fmt.Errorf("the file is in %s format; unpack or convert it to a %s dump, which may be compressed with gzip", name, provision)
		}
	}
	format := Detect(head)
	switch {
	case format.Provision != "" && format.Provision != provision:
		return nil, format, fmt.Errorf("this is a %s dump, and cannot be imported into %s", format.Provision, provision)
	case format.Provision == "" && provision == Redis:
		return nil, format, errors.New("the dump is not an RDB file; write one with redis-cli --rdb FILE")
	}
	return content, format, nil
}

// CopyArchive copies an archive, and fails if a tar file is cut. pg_restore would not always notice that.
func (f Format) CopyArchive(to io.Writer, archive io.Reader) error {
	if f.Archive == "tar" {
		entries, last := tar.NewReader(io.TeeReader(archive, to)), ""
		entry, err := entries.Next()
		for ; err == nil; entry, err = entries.Next() {
			last = entry.Name
		}
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		if !errors.Is(err, io.EOF) || last != "restore.sql" {
			return truncated("the tar file does not end with a complete restore.sql")
		}
	}
	_, err := io.Copy(to, archive)
	return err
}

// stickyReader repeats its first error, which a [bufio.Reader] reports only once.
type stickyReader struct {
	from io.Reader
	err  error
}

func (r *stickyReader) Read(p []byte) (n int, _ error) {
	if r.err == nil {
		if n, r.err = r.from.Read(p); errors.Is(r.err, io.ErrUnexpectedEOF) {
			r.err = truncated("its data ends early")
		}
	}
	return n, r.err
}

// Summary describes a dump, and has what a converter has left out of the script.
type Summary struct {
	Notes      []string    `json:"notes,omitempty"`      // for the operator
	Extensions []Extension `json:"extensions,omitempty"` // to install before the script runs, in order
	Settings   string      `json:"settings,omitempty"`   // the dump's ALTER DATABASE … SET statements
	Tables     int         `json:"tables,omitempty"`     // the number of CREATE TABLE statements
	HasRows    bool        `json:"hasRows,omitempty"`
}

var createTable = sqlPattern(`CREATE\s+(?:(?:OR REPLACE|UNLOGGED)\s+)?TABLE\b`)

func (s *Summary) countTable(code []byte) {
	if createTable.Match(code) {
		s.Tables++
	}
}

// Extension is a PostgreSQL extension, with unquoted names.
type Extension struct {
	Name   string `json:"name"`
	Schema string `json:"schema,omitempty"`
}

// maxListed limits the lists of a [Summary].
const maxListed = 100

func (s *Summary) note(text string) {
	if text != "" && len(s.Notes) < maxListed && !slices.Contains(s.Notes, text) {
		s.Notes = append(s.Notes, text)
	}
}

const (
	noteOwners   = "skipped the dump's owners and grants: the module owns everything"
	noteUnmarked = "the dump has no end marker, so Mesh cannot tell whether statements are missing"
)

// skipRule matches the code of statements to leave out.
type skipRule struct {
	pattern *regexp.Regexp
	note    string
}

func (s *Summary) skips(rules []skipRule, code []byte) bool {
	for _, rule := range rules {
		if rule.pattern.Match(code) {
			s.note(rule.note)
			return true
		}
	}
	return false
}
