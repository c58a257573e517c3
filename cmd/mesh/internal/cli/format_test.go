package cli

import (
	"bytes"
	"strings"
	"testing"
)

func TestPrintTableReplacesTabs(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	PrintTable(&out, "", []string{"NODE", "NOTE", "FIX"}, [][]string{{"n1", "panic: x\n\tmain.go:8", "mesh node show n1"}})
	if got, want := out.String(), "NODE  NOTE         FIX\nn1    panic: x     mesh node show n1\n        main.go:8  \n"; got != want {
		t.Errorf("printed\n%q, want\n%q", got, want)
	}
}

func TestFirstLineAbbreviatesDigests(t *testing.T) {
	t.Parallel()
	if got, want := FirstLine("start container "+strings.Repeat("0123456789abcdef", 4)+": gone\nmore"), "start container 0123456789ab: gone"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFormatBytes(t *testing.T) {
	for bytes, want := range map[int64]string{0: "0B", 999_600: "999.6kB", 999_999: "1000kB", 3_400_000_000: "3.4GB"} {
		if got := FormatBytes(bytes); got != want {
			t.Errorf("formatBytes(%d) = %q, want %q", bytes, got, want)
		}
	}
}
