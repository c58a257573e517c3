package schema

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// detectUTF16Or32 returns "UTF-16" or "UTF-32" if the JSON in data uses that encoding, and "" otherwise. It
// looks for a byte order mark or for zero bytes around the first character.
func detectUTF16Or32(data []byte) string {
	if len(data) < 4 {
		return ""
	}
	start := string(data[:4])
	switch zeros := bytes.Count(data[:4], []byte{0}); {
	case start == "\xff\xfe\x00\x00", start == "\x00\x00\xfe\xff", zeros == 3:
		return "UTF-32"
	case start[:2] == "\xff\xfe", start[:2] == "\xfe\xff", zeros == 2:
		return "UTF-16"
	}
	return ""
}

// describeConfusableChar describes the first character of text if it resembles JSON syntax or is
// invisible, as happens in text pasted from a web page. Otherwise it returns "".
func describeConfusableChar(text []byte) string {
	switch r, _ := utf8.DecodeRune(text); {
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
