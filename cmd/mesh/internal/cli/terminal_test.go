package cli

import (
	"strings"
	"testing"
)

func TestSanitizingWriterKeepsColours(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	text := "\x1b[1;31mred\x1b[0m\r\n\tindented ü\n\x1b[2J"
	if n, err := (SanitizingWriter{&out}).Write([]byte(text)); n != len(text) || err != nil {
		t.Errorf("Write = %d, %v, want %d", n, err, len(text))
	}
	if want := "\x1b[1;31mred\x1b[0m\r\n\tindented ü\n\uFFFD[2J"; out.String() != want {
		t.Errorf("output = %q, want %q", out.String(), want)
	}
}
