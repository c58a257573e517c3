package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// MaxErrors limits the errors reported for one document, because later errors are usually caused by earlier
// errors.
const MaxErrors = 20

// Error is a validation error at a position in the source text. Line and Column start at 1, and Column counts
// characters, not bytes. Path looks like "resources[2].restart-on" and is empty for the document root.
type Error struct {
	File    string
	Line    int
	Column  int
	Path    string
	Message string
}

// Error formats the error as file:line:column: path: message.
func (e *Error) Error() string {
	if e.Path == "" {
		return fmt.Sprintf("%s:%d:%d: %s", e.File, e.Line, e.Column, e.Message)
	}
	return fmt.Sprintf("%s:%d:%d: %s: %s", e.File, e.Line, e.Column, e.Path, e.Message)
}

// Errors is the error type that all parsers return. It holds between one and [MaxErrors] errors, sorted by
// position, with at most one per path.
type Errors []*Error

// Error returns one line per error, followed by a note if the list may be truncated.
func (e Errors) Error() string {
	lines := make([]string, len(e), len(e)+1)
	for i, err := range e {
		lines[i] = err.Error()
	}
	if len(e) == MaxErrors {
		lines = append(lines, fmt.Sprintf("only the first %d errors are shown; there may be more", MaxErrors))
	}
	return strings.Join(lines, "\n")
}

// offsetError is an error whose byte offset has not yet been converted to a line and column.
type offsetError struct {
	offset  int
	path    string
	message string
}

// errorCollector collects validation errors. It keeps only the first for each JSON path, because later errors
// at the same path are consequences of the first.
type errorCollector struct {
	list  []offsetError
	paths map[string]bool
}

func (f *errorCollector) add(offset int, path, format string, args ...any) {
	if f.paths == nil {
		f.paths = make(map[string]bool)
	}
	if f.paths[path] {
		return
	}
	f.paths[path] = true
	f.list = append(f.list, offsetError{offset, path, fmt.Sprintf(format, args...)})
}

// errorsWithPositions returns the collected errors with their lines and columns, or nil if there are none.
func (f *errorCollector) errorsWithPositions(file string, data []byte) error {
	if len(f.list) == 0 {
		return nil
	}
	slices.SortStableFunc(f.list, func(a, b offsetError) int {
		return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.path, b.path))
	})
	list := f.list[:min(len(f.list), MaxErrors)]
	out := make(Errors, 0, len(list))
	counter := lineCounter{data: data}
	for _, item := range list {
		line, column := counter.lineAndColumn(item.offset)
		out = append(out, &Error{File: file, Line: line, Column: column, Path: item.path, Message: item.message})
	}
	return out
}

// lineCounter converts increasing byte offsets to lines and columns in one pass over the text.
type lineCounter struct {
	data  []byte
	next  int // byte offset up to which lines have been counted
	line  int // number of newlines counted so far
	start int // byte offset at which the current line starts
}

func (p *lineCounter) lineAndColumn(offset int) (line, column int) {
	offset = min(offset, len(p.data))
	for ; p.next < offset; p.next++ {
		if p.data[p.next] == '\n' {
			p.line++
			p.start = p.next + 1
		}
	}
	return p.line + 1, len([]rune(string(p.data[p.start:offset]))) + 1
}
