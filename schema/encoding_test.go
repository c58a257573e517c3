package schema

import (
	"strings"
	"testing"
)

func TestParseNamesEncodingsAndPastedCharacters(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"\xff\xfe{\x00}\x00":            "1:1: is encoded as UTF-16",
		"\xfe\xff\x00{\x00}":            "UTF-16",
		"{\x00}\x00":                    "UTF-16",
		"\xff\xfe\x00\x00{\x00\x00\x00": "UTF-32",
		"{\"name\":\u00a0\"a\"}":        "1:9: not JSON: a no-break space",
		"{\"name\": \"a\"}\u200b":       "an invisible character (U+200B)",
		"{“name”: “a”}":                 "a typographic quote",
	} {
		if _, err := ParseModule("module.json", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseModule(%q) = %v, want an error with %q", text, err, want)
		}
	}
}
