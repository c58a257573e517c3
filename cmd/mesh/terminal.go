package main

import (
	"io"
	"os"
	"regexp"

	"golang.org/x/term"
)

// sanitizingWriter replaces control characters, so that untrusted text from hosts, repositories and
// containers cannot move the terminal's cursor, set its title or reverse the text direction. Colours are
// preserved.
type sanitizingWriter struct{ io.Writer }

// controlSequences matches the control characters that sanitizingWriter replaces. It also matches whole
// colour codes and CRLF pairs, so that the writer can recognise them and leave them unchanged.
var controlSequences = regexp.MustCompile(`\x1b\[[0-9;]*m|\r\n|[\x00-\x08\x0b-\x1f\x7f\x{80}-\x{9f}\x{202a}-\x{202e}\x{2066}-\x{2069}]`)

func (t sanitizingWriter) Write(text []byte) (int, error) {
	sanitized := controlSequences.ReplaceAllFunc(text, func(match []byte) []byte {
		if last := match[len(match)-1]; len(match) > 1 && (last == 'm' || last == '\n') {
			return match
		}
		return []byte("\uFFFD")
	})
	if _, err := t.Writer.Write(sanitized); err != nil {
		return 0, err
	}
	return len(text), nil
}

// sanitizeIfTerminal wraps a terminal in a sanitizingWriter. Pipes and files are returned unchanged.
func sanitizeIfTerminal(stream io.Writer) io.Writer {
	if file, ok := stream.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return sanitizingWriter{file}
	}
	return stream
}

// unsanitizedWriter removes the control-character filter that sanitizeIfTerminal adds. Use it for output that
// must reach the terminal unchanged, such as that of `mesh exec`.
func unsanitizedWriter(stream io.Writer) io.Writer {
	if t, ok := stream.(sanitizingWriter); ok {
		return t.Writer
	}
	return stream
}
