// Package textfile decodes text as editors and shells save it. It is not below internal/project, because the controller, which
// must not link that, decodes pasted env files.
package textfile

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// HasCRLineEnds reports whether only CR separates the lines. Some editors add a final LF to such a file.
func HasCRLineEnds(data []byte) bool {
	data = bytes.TrimRight(data, "\r\n")
	return bytes.Contains(data, []byte("\r")) && !bytes.Contains(data, []byte("\n"))
}

// ToUTF8 converts UTF-16, and removes a byte order mark. It retains invalid UTF-8, so that a parser can report its place.
func ToUTF8(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // replaces invalid UTF-16, and so cannot fail
	return text
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Decode is like [ToUTF8], and also converts CRLF and CR to LF.
func Decode(data []byte) string { return lineEnds.Replace(string(ToUTF8(data))) }
