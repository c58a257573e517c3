// Package output shortens a program's output for error messages.
package output

// Tail returns the last 2,000 bytes of text.
func Tail(text []byte) string {
	const maxBytes = 2000
	if len(text) > maxBytes {
		text = text[len(text)-maxBytes:]
	}
	return string(text)
}
