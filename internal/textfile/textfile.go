// Package textfile decodes text as editors and shells save it. It is not below internal/project, because the controller, which
// must not link that, decodes pasted env files.
package textfile

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

const byteOrderMark = "\ufeff"

// IsUTF16 reports whether data starts with a byte order mark of UTF-16, as the output of Windows PowerShell does.
func IsUTF16(data []byte) bool {
	return bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff"))
}

// HasBOM reports whether data starts with the byte order mark of UTF-8.
func HasBOM(data []byte) bool { return bytes.HasPrefix(data, []byte(byteOrderMark)) }

// HasCRLineEnds reports whether only CR separates the lines. Some editors add a final LF to such a file.
func HasCRLineEnds(data []byte) bool {
	data = bytes.TrimRight(data, "\r\n")
	return bytes.Contains(data, []byte("\r")) && !bytes.Contains(data, []byte("\n"))
}

// ToUTF8 converts UTF-16, and removes a byte order mark. It retains invalid UTF-8, so that a parser can report its place.
func ToUTF8(data []byte) []byte {
	if IsUTF16(data) {
		data, _ = unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Bytes(data) // fails only without the mark
	}
	return bytes.TrimPrefix(data, []byte(byteOrderMark))
}

// Decode is like [ToUTF8], and also converts CRLF and CR to LF.
func Decode(data []byte) string {
	text := strings.ReplaceAll(string(ToUTF8(data)), "\r\n", "\n")
	return strings.ReplaceAll(text, "\r", "\n")
}
