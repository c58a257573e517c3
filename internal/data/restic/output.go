package restic

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// Limits on the output that is retained for an error message.
const (
	maxLineBytes = 16 << 10
	maxProblems  = 3
)

// lineWriter calls onLine for each line, truncated to maxLineBytes.
type lineWriter struct {
	onLine  func(string)
	pending []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		w.pending = append(w.pending, line[:min(len(line), maxLineBytes-len(w.pending))]...)
		if bytes.HasSuffix(line, []byte("\n")) {
			w.flush()
		}
	}
	return len(p), nil
}

func (w *lineWriter) flush() {
	if line := strings.TrimSpace(string(w.pending)); line != "" {
		w.onLine(line)
	}
	w.pending = w.pending[:0]
}

// causes maps restic's messages to errors. Version 0.14 exits with code 1 for all of them.
var causes = []struct {
	text string
	err  error
}{
	{"wrong password or no key found", ErrWrongPassword},
	{"repository is already locked", errLocked},
	{"no space left on device", ErrFull},
	{"disk quota exceeded", ErrFull},
}

// exitNoRepository is the exit code for a missing repository, since version 0.17.
const exitNoRepository = 10

// problemLog condenses restic's standard error.
type problemLog struct {
	filter    func(line string) bool // may be nil
	onRetry   func(line string)      // may be nil
	lastRetry string
	cause     error
	lines     []string
}

func (l *problemLog) add(line string) {
	// With --json, version 0.18 wraps its final error.
	var final struct {
		Type    string `json:"message_type"`
		Message string `json:"message"`
	}
	if json.Unmarshal([]byte(line), &final) == nil && final.Type == "exit_error" {
		line = "Fatal: " + strings.Join(strings.Fields(strings.TrimPrefix(final.Message, "Fatal: ")), " ")
	}
	if strings.Contains(line, "returned error, retrying after") {
		if l.lastRetry = line; l.onRetry != nil {
			l.onRetry(line)
		}
	}
	if l.filter != nil && !l.filter(line) {
		return
	}
	for _, cause := range causes {
		if l.cause == nil && strings.Contains(line, cause.text) {
			l.cause = cause.err
		}
	}
	if item, errno := parseFileError(line); item != "" {
		if line = "cannot read " + item; errno != 0 {
			line += ": " + errno.Error()
		}
	}
	line, fatal := strings.CutPrefix(line, "Fatal: ")
	switch {
	case fatal:
		l.lines = []string{line}
	case len(l.lines) < maxProblems && !slices.Contains(l.lines, line):
		l.lines = append(l.lines, line)
	}
}

// explain returns the error for a failed subcommand.
func (l *problemLog) explain(subcommand string, exit error) error {
	status, exited := errors.AsType[*exec.ExitError](exit)
	switch {
	case exited && status.ExitCode() == exitNoRepository:
		return fmt.Errorf("%w: restic %s: %s", ErrNoRepository, subcommand, strings.Join(l.lines, "; "))
	case l.cause == ErrWrongPassword: //nolint:errorlint // never wrapped
		return l.cause
	case l.cause != nil:
		return fmt.Errorf("%w: restic %s: %s", l.cause, subcommand, l.lines[0])
	case len(l.lines) == 0:
		return fmt.Errorf("restic %s: %w", subcommand, exit)
	}
	return fmt.Errorf("restic %s: %s (%w)", subcommand, strings.Join(l.lines, "; "), exit)
}

// parseFileError parses restic's report of a file that it could not back up. item is empty for any other line, and
// errno is 0 if it is unknown.
func parseFileError(line string) (item string, errno syscall.Errno) {
	var report struct {
		Item  string          `json:"item"`
		Error json.RawMessage `json:"error"`
	}
	if json.Unmarshal([]byte(line), &report) != nil {
		return "", 0
	}
	var cause struct{ Err syscall.Errno }
	_ = json.Unmarshal(report.Error, &cause) // the format depends on the error's Go type
	return report.Item, cause.Err
}
