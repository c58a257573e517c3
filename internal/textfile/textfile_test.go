package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ data, want string }{
		"byte order mark": {"\ufeffé\n", "é\n"},
		"UTF-16LE":        {"\xff\xfe\xe9\x00\r\x00\n\x00", "é\n"},
		"UTF-16BE":        {"\xfe\xff\xd8\x3d\xdd\x11", "🔑"},
		"cut UTF-16":      {"\xff\xfea\x00b", "a\ufffd"},
		"mixed line ends": {"a\rb\r\nc\n", "a\nb\nc\n"},
		"Latin-1":         {"caf\xe9", "caf\xe9"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Decode([]byte(c.data)); got != c.want {
				t.Errorf("text = %q, want %q", got, c.want)
			}
		})
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00\r\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if text := Decode(data); strings.Contains(text, "\r") {
			t.Errorf("text = %q, want no CR", text)
		}
	})
}
