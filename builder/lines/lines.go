// Package lines splits a program's output into lines, using bounded memory.
package lines

import (
	"bytes"
	"strings"
)

// Max is the maximum line length in bytes. Longer lines are truncated.
const Max = 64 << 10

// Writer passes each non-blank line, without trailing whitespace, to its Say callback. A carriage return also
// ends a line, because progress bars use it to redraw. A Writer is not safe for concurrent use.
type Writer struct {
	Say func(line string)

	line []byte
}

// Write implements [io.Writer]. It never fails.
func (w *Writer) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		end := bytes.IndexAny(p, "\r\n")
		if end < 0 {
			w.appendToLine(p)
			break
		}
		w.appendToLine(p[:end])
		w.Flush()
		p = p[end+1:]
	}
	return n, nil
}

func (w *Writer) appendToLine(p []byte) {
	w.line = append(w.line, p[:min(len(p), Max-len(w.line))]...)
}

// Flush passes any buffered partial line to the [Writer.Say] callback.
func (w *Writer) Flush() {
	if line := strings.TrimRight(string(w.line), " \t"); line != "" {
		w.Say(line)
	}
	w.line = w.line[:0]
}
