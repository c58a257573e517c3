package host

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
)

// tailLines is the number of log lines reported when a container fails.
const tailLines = 20

// outputError is an error with the application output that explains it. Its message omits the output.
type outputError struct {
	error
	output string
}

func (e outputError) Unwrap() error { return e.error }

// outputOf returns the application output that accompanies an error, or "".
func outputOf(err error) string {
	found, _ := errors.AsType[outputError](err)
	return found.output
}

// withLogTail attaches the end of a log to err, after any output that err already has.
func withLogTail(err error, tail string) error {
	return outputError{err, concatOutput(outputOf(err), formatLogTail(withoutConsole(err, tail)))}
}

func concatOutput(first, second string) string { return strings.TrimSpace(first + "\n" + second) }

// formatLogTail returns the end of a log as [schema.Fault.Output]. It copies the line that most likely states the cause to the
// top, because CLI tables show only the first line.
func formatLogTail(tail string) string {
	tail = strings.TrimSpace(tail)
	if !strings.Contains(tail, "\n") {
		return tail
	}
	return cmp.Or(findCrashLine(tail), lastLine(tail)) + "\n" + tail
}

// nodeErrorLine matches the line on which Node.js names an uncaught error, such as "TypeError: ...".
var nodeErrorLine = regexp.MustCompile(`^\w*Error( \[\w+\])?: `)

// findCrashLine returns the first line of the last Go panic or uncaught Node.js error in text, or "". It is
// more useful than the end of the stack trace.
func findCrashLine(text string) string {
	nodeCrashed := strings.HasPrefix(lastLine(text), "Node.js v") // Node.js ends a crash report with its version
	found := ""
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") || (nodeCrashed && nodeErrorLine.MatchString(line)) {
			found = strings.TrimSpace(line)
		}
	}
	return found
}

func lastLine(text string) string { return text[strings.LastIndexByte(text, '\n')+1:] }
