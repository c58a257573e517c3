package cli

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/term"
)

// SanitizingWriter replaces control characters, so that untrusted text from hosts, repositories and
// containers cannot move the terminal's cursor, set its title or reverse the text direction. Colours are
// preserved.
type SanitizingWriter struct{ io.Writer }

// controlSequences matches the control characters that SanitizingWriter replaces. It also matches whole
// colour codes and CRLF pairs, so that the writer can recognise them and leave them unchanged.
var controlSequences = regexp.MustCompile(`\x1b\[[0-9;]*m|\r\n|[\x00-\x08\x0b-\x1f\x7f\x{80}-\x{9f}\x{202a}-\x{202e}\x{2066}-\x{2069}]`)

func (t SanitizingWriter) Write(text []byte) (int, error) {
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

// SanitizeIfTerminal wraps a terminal in a SanitizingWriter. Pipes and files are returned unchanged.
func SanitizeIfTerminal(stream io.Writer) io.Writer {
	if file, ok := stream.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return SanitizingWriter{file}
	}
	return stream
}

// UnsanitizedWriter removes the control-character filter that SanitizeIfTerminal adds. Use it for output that
// must reach the terminal unchanged, such as that of `mesh exec`.
func UnsanitizedWriter(stream io.Writer) io.Writer {
	if t, ok := stream.(SanitizingWriter); ok {
		return t.Writer
	}
	return stream
}

// Redraw replaces the content of a terminal with as much of a table as fits. In a file or pipe it appends the table.
func (a *App) Redraw(printText func(io.Writer)) error {
	var table strings.Builder
	printText(&table)
	text := table.String() + "\n"
	if height := terminalHeight(a.Stdout); height > 0 {
		fmt.Fprint(UnsanitizedWriter(a.Stdout), "\x1b[H\x1b[J")
		lines := slices.Collect(strings.Lines(table.String()))
		text = strings.Join(lines[:min(len(lines), max(1, height-1))], "")
	}
	_, err := io.WriteString(a.Stdout, text)
	return err
}

// terminalHeight returns the number of rows, or 0 if stream is not a terminal.
func terminalHeight(stream io.Writer) int {
	file, ok := UnsanitizedWriter(stream).(*os.File)
	if !ok {
		return 0
	}
	_, height, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return height
}
