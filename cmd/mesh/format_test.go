package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestPrintTableReplacesTabs(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	printTable(&out, "", []string{"NODE", "NOTE", "FIX"}, [][]string{{"n1", "panic: x\n\tmain.go:8", "mesh node show n1"}})
	if got, want := out.String(), "NODE  NOTE         FIX\nn1    panic: x     mesh node show n1\n        main.go:8  \n"; got != want {
		t.Errorf("printed\n%q, want\n%q", got, want)
	}
}

func TestFirstLineAbbreviatesDigests(t *testing.T) {
	t.Parallel()
	if got, want := firstLine("start container "+strings.Repeat("0123456789abcdef", 4)+": gone\nmore"), "start container 0123456789ab: gone"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
