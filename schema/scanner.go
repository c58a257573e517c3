package schema

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Scanner limits. A document that exceeds them is rejected before decoding.
const (
	maxModuleBytes   = 256 << 10
	maxDocumentBytes = 16 << 20
	maxDepth         = 64
	maxModuleItems   = 4096      // maximum entries in one list or object of a module.json
	maxItems         = 100_000   // maximum entries in one list or object of any document but module.json
	maxMeshValues    = 1_000_000 // in a whole mesh.json, because each takes over 100 bytes of memory
	maxSafeInteger   = 1<<53 - 1
)

// The largest documents that the parsers accept, in bytes. Callers need not read more.
const (
	MaxModuleBytes   = maxModuleBytes   // size limit of a module.json
	MaxDocumentBytes = maxDocumentBytes // size limit of any document but module.json
)

// scanLimits holds the size limits for one document type.
type scanLimits struct {
	bytes  int
	items  int
	values int // 0 for no limit
}

// jsonNode is a JSON value and its position in the source text.
type jsonNode struct {
	kind     jsontext.Kind // '{', '[', '"', '0', 't', 'f' or 'n'
	start    int
	end      int
	key      string // member name, when the parent is an object
	keyStart int
	text     string // decoded string, or the number as written
	children []*jsonNode
	parent   *jsonNode
	index    int  // position in the parent
	rejected bool // an error was recorded for this value, so later validation steps skip it
}

// path returns the JSON path of n. Only errors need it, so it is not stored.
func (n *jsonNode) path() string {
	switch {
	case n.parent == nil:
		return ""
	case n.parent.kind == '[':
		return appendJSONPath(n.parent.path(), n.index)
	}
	return appendJSONPath(n.parent.path(), n.key)
}

// objectField returns the value of the named object field, or nil.
func (n *jsonNode) objectField(name string) *jsonNode {
	if n == nil || n.kind != '{' {
		return nil
	}
	for _, child := range n.children {
		if child.key == name && !child.rejected {
			return child
		}
	}
	return nil
}

// lookupPath follows field names and indexes from n. It returns the deepest node found and whether the full
// path exists.
func (n *jsonNode) lookupPath(steps ...any) (found *jsonNode, exists bool) {
	for _, step := range steps {
		var next *jsonNode
		switch step := step.(type) {
		case string:
			next = n.objectField(step)
		case int:
			if n.kind == '[' && step < len(n.children) {
				next = n.children[step]
			}
		}
		if next == nil {
			return n, false
		}
		n = next
	}
	return n, true
}

// kindName describes a JSON kind for error messages.
func kindName(kind jsontext.Kind) string {
	switch kind {
	case '{':
		return "an object"
	case '[':
		return "a list"
	case '"':
		return "a string"
	case '0':
		return "a number"
	case 't', 'f':
		return "true or false"
	}
	return "null"
}

// appendJSONPath appends a field name or index to path. Names with special characters are quoted.
func appendJSONPath(path string, fieldOrIndex any) string {
	switch step := fieldOrIndex.(type) {
	case int:
		return path + "[" + strconv.Itoa(step) + "]"
	case string:
		if step == "" || strings.ContainsFunc(step, func(r rune) bool {
			return !strings.ContainsRune("-_$", r) && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
		}) {
			return path + "[" + strconv.Quote(truncate(step)) + "]"
		}
		if path == "" {
			return truncate(step)
		}
		return path + "." + truncate(step)
	}
	return path
}

// truncate shortens s for use in an error message.
func truncate(s string) string {
	const maxBytes = 80
	if len(s) <= maxBytes {
		return s
	}
	cut := maxBytes
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + "…"
}

// quote truncates and quotes s for use in an error message.
func quote(s string) string { return strconv.Quote(truncate(s)) }

// scanner parses JSON into a tree of jsonNode values. It is stricter than encoding/json.
type scanner struct {
	data   []byte
	dec    *jsontext.Decoder
	limit  scanLimits
	errs   *errorCollector
	spare  []jsonNode // allocated together, and not yet used
	values int
}

// addChild appends an empty node to parent.
func (s *scanner) addChild(parent *jsonNode) *jsonNode {
	if len(s.spare) == 0 {
		s.spare = make([]jsonNode, 64)
	}
	child := &s.spare[0]
	s.spare, child.parent, child.index = s.spare[1:], parent, len(parent.children)
	if parent.children == nil {
		parent.children = make([]*jsonNode, 0, 8)
	}
	parent.children = append(parent.children, child)
	return child
}

// errStop aborts the scan after a validation error has been recorded.
var errStop = errors.New("JSON scan stopped after a validation error")

// scanJSON parses exactly one JSON value. If the input is malformed or exceeds a limit, it adds an error to errs
// and returns nil.
func scanJSON(data []byte, limit scanLimits, errs *errorCollector) *jsonNode {
	if len(data) > limit.bytes {
		errs.add(limit.bytes, "", "the document has %d bytes; the limit is %d", len(data), limit.bytes)
		return nil
	}
	s := &scanner{data: data, limit: limit, errs: errs,
		dec: jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true))}
	root := &jsonNode{}
	err := s.scanValue(root, 0)
	if err == nil {
		if _, err = s.dec.ReadToken(); errors.Is(err, io.EOF) {
			return root
		}
		if err == nil || !errors.Is(err, errStop) {
			rest := s.skipSeparators(root.end)
			errs.add(rest, "", "there is %s", cmp.Or(describeConfusableChar(data[rest:]), "more text after the end of the document"))
			return nil
		}
	}
	if !errors.Is(err, errStop) {
		s.addSyntaxError(err)
	}
	return nil
}

// skipSeparators advances offset past white space, commas and colons.
func (s *scanner) skipSeparators(offset int) int {
	for offset < len(s.data) {
		switch s.data[offset] {
		case ' ', '\t', '\r', '\n', ',', ':':
			offset++
		default:
			return offset
		}
	}
	return offset
}

func (s *scanner) addSyntaxError(err error) {
	offset := int(s.dec.InputOffset())
	message := err.Error()
	if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		offset = int(syntactic.ByteOffset)
		if syntactic.Err != nil {
			message = syntactic.Err.Error()
		}
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		s.errs.add(len(s.data), "", "the document ends too early; a closing quote, bracket or brace is missing")
	case strings.Contains(message, "UTF-8"), strings.Contains(message, "surrogate"):
		s.errs.add(offset, "", "invalid UTF-8 in a string")
	case offset < len(s.data) && (s.data[offset] == '/' || s.data[offset] == '#'):
		s.errs.add(offset, "", "not JSON: comments are not allowed")
	case offset < len(s.data) && s.data[offset] == ',' && isTrailingComma(s.data[offset+1:]):
		s.errs.add(offset, "", "not JSON: a comma after the last entry")
	case offset < len(s.data) && describeConfusableChar(s.data[offset:]) != "":
		s.errs.add(offset, "", "not JSON: %s", describeConfusableChar(s.data[offset:]))
	case offset < len(s.data) && s.data[offset] == '\'':
		s.errs.add(offset, "", "not JSON: field names and strings must use double quotes")
	default:
		s.errs.add(offset, "", "not JSON: %s", truncate(strings.TrimPrefix(message, "jsontext: ")))
	}
}

func isTrailingComma(rest []byte) bool {
	rest = bytes.TrimLeft(rest, " \t\r\n")
	return len(rest) > 0 && (rest[0] == '}' || rest[0] == ']')
}

// scanValue reads one value into n. It returns errStop if a limit is exceeded, or the decoder's error for invalid
// syntax.
func (s *scanner) scanValue(n *jsonNode, depth int) error {
	n.start = s.skipSeparators(int(s.dec.InputOffset()))
	token, err := s.dec.ReadToken()
	if err != nil {
		return err
	}
	n.kind = token.Kind()
	if depth > maxDepth {
		s.errs.add(n.start, n.path(), "nested more than %d deep", maxDepth)
		return errStop
	}
	s.values++
	if s.limit.values > 0 && s.values > s.limit.values {
		s.errs.add(n.start, "", "the document has more than %d values", s.limit.values)
		return errStop
	}
	switch n.kind {
	case '"':
		n.text = token.String()
		if strings.ContainsRune(n.text, 0) {
			s.errs.add(n.start, n.path(), "contains the character NUL (\\u0000), which is not allowed")
		}
	case '0':
		n.text = token.String()
		s.checkNumber(n)
	case '{':
		err = s.scanObject(n, depth)
	case '[':
		err = s.scanList(n, depth)
	}
	n.end = int(s.dec.InputOffset())
	return err
}

// checkNumber rejects numbers that canonical JSON cannot represent exactly, because JSON parsers would
// disagree on their value.
func (s *scanner) checkNumber(n *jsonNode) {
	value, err := strconv.ParseFloat(n.text, 64)
	if err != nil {
		s.errs.add(n.start, n.path(), "%s is outside the supported number range", truncate(n.text))
		return
	}
	if !strings.ContainsAny(n.text, ".eE") && (value > maxSafeInteger || value < -maxSafeInteger) {
		s.errs.add(n.start, n.path(), "%s is beyond ±%d, where integers stop being exact in JSON", truncate(n.text), int64(maxSafeInteger))
	}
}

func (s *scanner) scanObject(n *jsonNode, depth int) error {
	seen := map[string]*jsonNode{}
	for s.dec.PeekKind() != '}' {
		keyStart := s.skipSeparators(int(s.dec.InputOffset()))
		token, err := s.dec.ReadToken()
		if err != nil {
			return err
		}
		if token.Kind() != '"' {
			return fmt.Errorf("expected a quoted field name")
		}
		child := s.addChild(n)
		child.key, child.keyStart = token.String(), keyStart
		if err := s.scanValue(child, depth+1); err != nil {
			return err
		}
		if first := seen[child.key]; first != nil {
			line, _ := (&lineCounter{data: s.data}).lineAndColumn(first.keyStart)
			s.errs.add(keyStart, child.path(), "given twice; the first is on line %d", line)
			child.rejected = true
		} else {
			seen[child.key] = child
		}
		if strings.ContainsRune(child.key, 0) {
			s.errs.add(keyStart, child.path(), "the name contains the character NUL (\\u0000), which is not allowed")
		}
		if len(n.children) > s.limit.items {
			s.errs.add(n.start, n.path(), "has more than %d fields", s.limit.items)
			return errStop
		}
	}
	_, err := s.dec.ReadToken()
	return err
}

func (s *scanner) scanList(n *jsonNode, depth int) error {
	for s.dec.PeekKind() != ']' {
		if err := s.scanValue(s.addChild(n), depth+1); err != nil {
			return err
		}
		if len(n.children) > s.limit.items {
			s.errs.add(n.start, n.path(), "has more than %d entries", s.limit.items)
			return errStop
		}
	}
	_, err := s.dec.ReadToken()
	return err
}
