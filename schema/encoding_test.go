package schema

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

func TestParseNamesEncodingsAndPastedCharacters(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"{\x00}\x00":                    "a zero byte; save the file as UTF-8",
		"\xff\xfe\x00\x00{\x00\x00\x00": "a zero byte; save the file as UTF-8",
		"{\"name\":\u00a0\"a\"}":        "1:9: not JSON: a no-break space",
		"{\"name\": \"a\"}\u200b":       "an invisible character (U+200B)",
		"{“name”: “a”}":                 "a typographic quote",
	} {
		if _, err := ParseModule("module.json", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseModule(%q) = %v, want an error with %q", text, err, want)
		}
	}
}

func TestParseReadsFilesAsWindowsSavesThem(t *testing.T) {
	t.Parallel()
	for name, saved := range map[string]encoding.Encoding{
		"byte order mark": unicode.UTF8BOM,
		"UTF-16LE":        unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		"UTF-16BE":        unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		t.Run(name, func(t *testing.T) {
			save := func(text string) []byte {
				data, err := saved.NewEncoder().Bytes([]byte(strings.ReplaceAll(text, "\n", "\r\n")))
				if err != nil {
					t.Fatal(err)
				}
				return data
			}
			if module, err := ParseModule("module.json", save("{\n\"name\": \"shop\"}\n")); err != nil || module.Name != "shop" {
				t.Errorf("ParseModule = %+v, %v; want the module shop", module, err)
			}
			if mesh, err := ParseMesh("mesh.json", save("{\n\"schema\": 1}\n")); err != nil || mesh.Schema != 1 {
				t.Errorf("ParseMesh = %+v, %v; want schema 1", mesh, err)
			}
			const place = "module.json:2:9:"
			if _, err := ParseModule("module.json", save("{\n\"name\": 1}\n")); err == nil || !strings.HasPrefix(err.Error(), place) {
				t.Errorf("error = %v, want one at %s", err, place)
			}
		})
	}
}
