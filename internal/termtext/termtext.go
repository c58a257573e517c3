// Package termtext removes the colour and cursor sequences that programs write for terminals.
//
// A log search does this for every coloured line. ansi.Strip takes eight times as long, and drops the rest of a line after
// a sequence that does not end.
package termtext

import (
	"bytes"
	"strings"
)

// Escape starts every sequence.
const Escape = '\x1b'

// Strip returns text without its sequences.
func Strip(text string) string {
	if strings.IndexByte(text, Escape) < 0 {
		return text
	}
	return string(AppendStripped(nil, []byte(text)))
}

// AppendStripped appends text without its sequences to buffer.
func AppendStripped(buffer, text []byte) []byte {
	for {
		start := bytes.IndexByte(text, Escape)
		if start < 0 {
			return append(buffer, text...)
		}
		length := sequenceLength(text[start:])
		if length == 0 {
			start++ // the escape stays
		}
		buffer = append(buffer, text[:start]...)
		text = text[start+length:]
	}
}

// sequenceLength returns the length of the sequence at the start of text, or 0.
func sequenceLength(text []byte) int {
	const selectASCII = "\x1b(B" // tput writes it when it resets the colours
	if bytes.HasPrefix(text, []byte(selectASCII)) {
		return len(selectASCII)
	}
	if !bytes.HasPrefix(text, []byte("\x1b[")) {
		return 0
	}
	for i := 2; i < len(text); i++ {
		switch c := text[i]; {
		case 'A' <= c && c <= 'Z', 'a' <= c && c <= 'z':
			return i + 1
		case c < '0' || c > '?': // not a parameter
			return 0
		}
	}
	return 0
}
