package host

import (
	"fmt"
	"strings"
)

// tailLines of a container's log are told when it fails.
const tailLines = 20

// withTail adds to why something failed what it wrote last. The very last line mostly says why, and tables
// show the first line of a message: it stands there, and again where it was written.
func withTail(err error, tail string) error {
	tail = strings.TrimSpace(tail)
	if tail == "" {
		return err
	}
	if fatal := panicked(tail); fatal != "" {
		return fmt.Errorf("%w; it wrote: %s\n%s", err, fatal, tail)
	}
	before, last, several := cutLast(tail)
	if !several {
		return fmt.Errorf("%w; it wrote: %s", err, last)
	}
	return fmt.Errorf("%w; it wrote last: %s\n%s\n%s", err, last, before, last)
}

// panicked is the line with which a Go program begins to say why it ends. Many more follow, and the last
// of them tells nothing.
func panicked(text string) string {
	found := ""
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			found = strings.TrimSpace(line)
		}
	}
	return found
}

// cutLast parts the last line from those before it, if there are any.
func cutLast(text string) (before, last string, several bool) {
	i := strings.LastIndexByte(text, '\n')
	if i < 0 {
		return "", text, false
	}
	return text[:i], text[i+1:], true
}
