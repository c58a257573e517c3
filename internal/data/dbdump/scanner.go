package dbdump

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

const (
	// pieceBytes is the size at which a statement is returned in pieces.
	pieceBytes = 1 << 20
	// lookahead exceeds the length of every token that must be seen at once, such as a dollar quote's tag.
	lookahead = 256
)

// statement is an SQL statement without its delimiter, or the first piece of one. Its slices are valid until the next read.
type statement struct {
	line    int
	text    []byte
	code    []byte // text, with spaces in place of comments and strings
	partial bool   // [scanner.copyStatement] reads the rest
	command bool   // text is a line for the client
}

// scanner splits a dump into statements.
type scanner struct {
	in          *bufio.Reader
	mysql       bool
	backslashes bool // they escape in ordinary strings
	delimiter   string
	onComment   func(line []byte) // receives the start of each line comment between statements
	line        int

	text, code []byte
	closer     string // ends the current string, quoted name or comment
	escapes    bool   // backslashes escape until closer
	comments   int    // depth of block comments
	// In PostgreSQL, a semicolon within parentheses or BEGIN ATOMIC does not end the statement.
	parentheses, blocks int
	afterBegin          bool
}

func newScanner(dump io.Reader, mysql bool, onComment func([]byte)) *scanner {
	in := bufio.NewReaderSize(&stickyReader{from: dump}, HeadBytes)
	if head, _ := in.Peek(len(byteOrderMark)); string(head) == byteOrderMark {
		_, _ = in.Discard(len(head))
	}
	return &scanner{in: in, mysql: mysql, backslashes: mysql, delimiter: ";", onComment: onComment, line: 1}
}

// peek returns at least one byte, or an error.
func (s *scanner) peek() ([]byte, error) {
	ahead, err := s.in.Peek(max(lookahead, s.in.Buffered()))
	if len(ahead) > 0 {
		return ahead, nil
	}
	return nil, err
}

// take consumes a prefix of what peek has returned.
func (s *scanner) take(token []byte, isCode bool) {
	s.text, s.code = append(s.text, token...), append(s.code, token...)
	if !isCode {
		blank(s.code[len(s.code)-len(token):])
	}
	s.line += bytes.Count(token, []byte("\n"))
	_, _ = s.in.Discard(len(token))
}

func blank(text []byte) {
	for i := range text {
		text[i] = ' '
	}
}

func hasPrefix(text []byte, prefix string) bool {
	return len(text) >= len(prefix) && string(text[:len(prefix)]) == prefix
}

func hasPrefixFold(text []byte, prefix string) bool {
	return len(text) >= len(prefix) && bytes.EqualFold(text[:len(prefix)], []byte(prefix))
}

func firstLine(text []byte) []byte {
	line, _, _ := bytes.Cut(text[:min(len(text), lookahead)], []byte("\n"))
	return line
}

// next returns the next statement, or [io.EOF].
func (s *scanner) next() (statement, error) {
	for {
		s.text, s.code = s.text[:0], s.code[:0]
		ahead, err := s.peek()
		switch {
		case errors.Is(err, io.EOF) && s.comments > 0:
			return statement{}, truncated("it ends within a comment")
		case err != nil:
			return statement{}, err
		case s.closer != "":
			s.takeEnclosed(ahead)
		case strings.IndexByte(" \t\r\n;", ahead[0]) >= 0:
			s.take(ahead[:1], false)
		case s.openComment(ahead):
			s.onComment(bytes.TrimSpace(firstLine(ahead)))
		case ahead[0] == '\\', s.mysql && hasPrefixFold(ahead, "DELIMITER "):
			s.take(firstLine(ahead), true)
			return statement{line: s.line, text: bytes.TrimSpace(s.text), command: true}, nil
		default:
			return s.readPiece(s.line)
		}
	}
}

func (s *scanner) readPiece(line int) (statement, error) {
	s.text, s.code = s.text[:0], s.code[:0]
	for len(s.text) < pieceBytes {
		ahead, err := s.peek()
		switch {
		case errors.Is(err, io.EOF):
			return statement{}, truncated(fmt.Sprintf("the statement in line %d has no closing %q", line, s.delimiter))
		case err != nil:
			return statement{}, err
		case s.closer != "":
			s.takeEnclosed(ahead)
		case hasPrefix(ahead, s.delimiter) && s.parentheses+s.blocks == 0:
			_, _ = s.in.Discard(len(s.delimiter))
			return statement{line: line, text: s.text, code: s.code}, nil
		case ahead[0] == 0:
			return statement{}, binaryError(s.line)
		case ahead[0] == '\\' && !hasPrefix(ahead, `\N`):
			return statement{}, commandError(s.line, ahead)
		case !s.openComment(ahead):
			s.takeCode(ahead)
		}
	}
	return statement{line: line, text: s.text, code: s.code, partial: true}, nil
}

// copyStatement writes the text of the statement that next has returned, and its remaining pieces.
func (s *scanner) copyStatement(to io.Writer, piece statement) (err error) {
	for {
		if _, err := to.Write(piece.text); err != nil {
			return err
		}
		if !piece.partial {
			return nil
		}
		if piece, err = s.readPiece(piece.line); err != nil {
			return err
		}
	}
}

func commandError(line int, text []byte) error {
	return fmt.Errorf("line %d of the dump has the client command %#.20q, and an import runs only SQL; remove it", line, bytes.Fields(firstLine(text))[0])
}

func binaryError(line int) error {
	return fmt.Errorf("line %d has a zero byte, so the file is damaged or is not a dump", line)
}

// openComment consumes the start of a comment. MySQL's versioned comments count as code, except MariaDB's switch for its client.
func (s *scanner) openComment(ahead []byte) bool {
	switch {
	case hasPrefix(ahead, "--") && (!s.mysql || len(ahead) == 2 || ahead[2] <= ' '), s.mysql && ahead[0] == '#':
		s.open(ahead[:1], "\n", false)
	case !hasPrefix(ahead, "/*"), s.mysql && versionedComment.Match(firstLine(ahead)):
		return false
	default:
		s.comments = 1
		s.open(ahead[:2], "*/", false)
	}
	return true
}

var (
	versionedComment = regexp.MustCompile(`^/\*M?!\d*(?:$|[^\d\\])`)
	dollarQuote      = regexp.MustCompile(`^\$(?:[\pL_][\pL\w]*)?\$`)
)

func (s *scanner) open(opener []byte, closer string, escapes bool) {
	s.closer, s.escapes = closer, escapes
	s.take(opener, s.inName())
}

func (s *scanner) inName() bool { return s.closer == "`" || (s.closer == `"` && !s.mysql) }

// takeEnclosed consumes a part of a string, quoted name or comment.
func (s *scanner) takeEnclosed(ahead []byte) {
	n, isName := 1, s.inName()
	switch {
	case s.escapes && ahead[0] == '\\', s.closer == "'" && hasPrefix(ahead, "''"):
		n = min(2, len(ahead))
	case s.comments > 0 && !s.mysql && hasPrefix(ahead, "/*"):
		n, s.comments = 2, s.comments+1
	case hasPrefix(ahead, s.closer):
		if n, s.comments = len(s.closer), max(0, s.comments-1); s.comments == 0 {
			s.closer = ""
		}
	default:
		for end := s.closer[0]; n < len(ahead) && ahead[n] != end && ahead[n] != '\\' && ahead[n] != '/'; {
			n++
		}
	}
	s.take(ahead[:n], isName)
}

func (s *scanner) takeCode(ahead []byte) {
	switch c := ahead[0]; {
	case c == '\'':
		s.open(ahead[:1], "'", s.backslashes)
	case c == '"':
		s.open(ahead[:1], `"`, s.mysql)
	case s.mysql && c == '`':
		s.open(ahead[:1], "`", false)
	case s.mysql:
		s.take(ahead[:1], true)
	case hasPrefixFold(ahead, "E'"):
		s.open(ahead[:2], "'", true)
	case c == '$' && dollarQuote.Match(firstLine(ahead)):
		tag := dollarQuote.Find(firstLine(ahead))
		s.open(tag, string(tag), false)
	case isWordByte(c):
		s.takeWord(ahead)
	case c == '(':
		s.parentheses++
		s.take(ahead[:1], true)
	case c == ')':
		s.parentheses = max(0, s.parentheses-1)
		s.take(ahead[:1], true)
	default:
		s.take(ahead[:1], true)
	}
}

func isWordByte(c byte) bool {
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '$' || c >= 0x80
}

func (s *scanner) takeWord(ahead []byte) {
	n := 1
	for n < len(ahead) && isWordByte(ahead[n]) {
		n++
	}
	is := func(keyword string) bool { return n == len(keyword) && hasPrefixFold(ahead, keyword) }
	switch {
	case s.afterBegin && is("ATOMIC"), s.blocks > 0 && is("CASE"):
		s.blocks++
	case s.blocks > 0 && is("END"):
		s.blocks--
	}
	s.afterBegin = is("BEGIN")
	s.take(ahead[:n], true)
}

// sqlPattern compiles a pattern for the start of a statement's code, in which a space matches any white space.
func sqlPattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?is)^\s*(?:` + strings.ReplaceAll(pattern, " ", `\s+`) + `)`)
}

// script is a converter's output. Every write returns the first error, and so does flush.
type script struct {
	out   *bufio.Writer
	lines int // that are complete
}

func newScript(to io.Writer) *script { return &script{out: bufio.NewWriterSize(to, HeadBytes)} }

func (s *script) Write(p []byte) (int, error) {
	s.lines += bytes.Count(p, []byte("\n"))
	return s.out.Write(p)
}

// advanceTo adds empty lines, so that the client's errors name a line of the dump.
func (s *script) advanceTo(line int) {
	for s.lines+1 < line {
		fmt.Fprintln(s)
	}
}

func (s *script) flush() error { return s.out.Flush() }

// forEach calls convert with each statement, until the end of the dump.
func (s *scanner) forEach(convert func(statement) error) error {
	for {
		next, err := s.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := convert(next); err != nil {
			return err
		}
	}
}
