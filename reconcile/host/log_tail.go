package host

import (
	"fmt"
	"regexp"
	"strings"
)

// tailLines is the number of log lines reported when a container fails.
const tailLines = 20

// withLogTail appends the end of a log to err. It also copies the last log line, which usually states the
// cause, into the message's first line, because CLI tables show only the first line. The controller separates the two
// again with [schema.CutOutput], so do not reword the text between them.
func withLogTail(err error, tail string) error {
	tail = strings.TrimSpace(withoutConsole(err, tail))
	if tail == "" {
		return err
	}
	if fatal := findCrashLine(tail); fatal != "" {
		return fmt.Errorf("%w; output: %s\n%s", err, fatal, tail)
	}
	before, last, multiline := cutLastLine(tail)
	if !multiline {
		return fmt.Errorf("%w; output: %s", err, last)
	}
	return fmt.Errorf("%w; last output: %s\n%s\n%s", err, last, before, last)
}

// nodeErrorLine matches the line on which Node.js names an uncaught error, such as "TypeError: ...".
var nodeErrorLine = regexp.MustCompile(`^\w*Error( \[\w+\])?: `)

// findCrashLine returns the first line of the last Go panic or uncaught Node.js error in text, or "". It is
// more useful than the end of the stack trace.
func findCrashLine(text string) string {
	_, last, _ := cutLastLine(text)
	nodeCrashed := strings.HasPrefix(last, "Node.js v") // Node.js ends a crash report with its version
	found := ""
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") || (nodeCrashed && nodeErrorLine.MatchString(line)) {
			found = strings.TrimSpace(line)
		}
	}
	return found
}

// cutLastLine splits text before its last line.
func cutLastLine(text string) (before, last string, multiline bool) {
	i := strings.LastIndexByte(text, '\n')
	if i < 0 {
		return "", text, false
	}
	return text[:i], text[i+1:], true
}
