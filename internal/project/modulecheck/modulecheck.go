// Package modulecheck finds mistakes in a module.json that the schema accepts, for `mesh module check` and new builds.
//
// The rules are not in package schema, because stored manifests and declarations must keep loading. A mistake is an
// error only if it cannot work on any engine, and otherwise a warning. A value with a ${…} reference is skipped,
// because it is not known before a deploy.
package modulecheck

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/schema"
)

// Findings lists a module's mistakes in the order of the file.
type Findings struct {
	Errors   schema.Errors
	Warnings schema.Errors
	// UnknownArgs lists the references in build arguments that a build cannot replace. They fail `mesh module check`.
	// A build only warns and passes them as text, because a module that does not depend on them works.
	UnknownArgs schema.Errors
}

// Check returns the mistakes in module, which was parsed from text. file is used only in messages.
func Check(file string, text []byte, module *schema.Module) Findings {
	c := &checker{file: file, text: text, offsets: valueOffsets(text)}
	for i, r := range module.Resources {
		c.checkResource(location{}.child("resources", i), r)
	}
	c.checkRedirects(module.Resources)
	c.checkBuildArgs(module)
	for _, list := range []schema.Errors{c.Errors, c.Warnings, c.UnknownArgs} {
		slices.SortStableFunc(list, func(a, b *schema.Error) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) })
	}
	return c.Findings
}

type checker struct {
	Findings
	file    string
	text    []byte
	offsets map[jsontext.Pointer]int
}

// location identifies a value in module.json.
type location struct {
	pointer jsontext.Pointer
	path    string // as in [schema.Error]
}

// child appends field names and list indexes.
func (l location) child(steps ...any) location {
	for _, step := range steps {
		l.pointer = l.pointer.AppendToken(fmt.Sprint(step))
		if index, isIndex := step.(int); isIndex {
			l.path += "[" + strconv.Itoa(index) + "]"
		} else {
			l.path = strings.TrimPrefix(fmt.Sprint(l.path, ".", step), ".")
		}
	}
	return l
}

func (c *checker) addError(at location, format string, args ...any) {
	c.Errors = c.appendFinding(c.Errors, at, fmt.Sprintf(format, args...))
}

func (c *checker) addWarning(at location, format string, args ...any) {
	c.Warnings = c.appendFinding(c.Warnings, at, fmt.Sprintf(format, args...))
}

func (c *checker) appendFinding(list schema.Errors, at location, message string) schema.Errors {
	if len(list) == schema.MaxErrors {
		return list
	}
	before := c.text[:c.offsets[at.pointer]]
	return append(list, &schema.Error{
		File: c.file, Path: at.path, Message: message,
		Line: bytes.Count(before, []byte("\n")) + 1, Column: utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1,
	})
}

// valueOffsets returns where each value of a valid JSON document starts.
func valueOffsets(text []byte) map[jsontext.Pointer]int {
	offsets := map[jsontext.Pointer]int{}
	for decoder := jsontext.NewDecoder(bytes.NewReader(text)); ; {
		start := len(text) - len(bytes.TrimLeft(text[decoder.InputOffset():], " \t\r\n,:"))
		token, err := decoder.ReadToken()
		if err != nil {
			return offsets
		}
		if kind := token.Kind(); kind != '}' && kind != ']' {
			offsets[decoder.StackPointer()] = start // a field's value replaces its name
		}
	}
}

func hasReference(value string) bool { return strings.Contains(value, "${") }
