package schema

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// toUTF8 converts a file that people edit from UTF-16, and removes a byte order mark.
func toUTF8(data []byte) []byte {
	text, _, _ := transform.Bytes(encoding.BOMOverride(transform.Nop), data) // replaces invalid UTF-16, and so cannot fail
	return text
}

// describeConfusableChar describes the first character of text if it resembles JSON syntax or is
// invisible, as happens in text pasted from a web page. Otherwise it returns "".
func describeConfusableChar(text []byte) string {
	switch r, _ := utf8.DecodeRune(text); {
	case r == 0:
		return "a zero byte; save the file as UTF-8"
	case r < utf8.RuneSelf:
		return ""
	case r == '\u00a0', r == '\u202f':
		return fmt.Sprintf("a no-break space (%U); replace it with an ordinary space", r)
	case unicode.IsSpace(r), unicode.Is(unicode.Cf, r):
		return fmt.Sprintf("an invisible character (%U); remove it", r)
	case strings.ContainsRune("“”„‘’", r):
		return fmt.Sprintf(`a typographic quote (%c); replace it with "`, r)
	}
	return ""
}
