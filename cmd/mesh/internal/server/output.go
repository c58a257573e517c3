package server

import (
	"bytes"
	"fmt"
	"io"
	"time"
)

const (
	progressInterval = 5 * time.Second
	maxLineBytes     = 64 << 10
)

// indenter prints an installer's output, indented. It thins out progress bars, and omits the installer's advice on the next
// command, which mesh setup runs itself.
type indenter struct {
	out      io.Writer
	line     []byte
	returned bool // a carriage return followed line
	printed  time.Time
}

func (w *indenter) Write(p []byte) (int, error) {
	for _, b := range p {
		switch b {
		case '\n':
			w.flush()
		case '\r':
			w.returned = true
		default:
			if w.returned && time.Since(w.printed) < progressInterval {
				w.line = w.line[:0]
			}
			if w.returned || len(w.line) == maxLineBytes {
				w.flush()
			}
			w.line = append(w.line, b)
		}
	}
	return len(p), nil
}

func (w *indenter) flush() {
	if len(w.line) > 0 && !bytes.HasPrefix(w.line, []byte("next: ")) {
		fmt.Fprintf(w.out, "  %s\n", w.line)
		w.printed = time.Now()
	}
	w.line, w.returned = w.line[:0], false
}
