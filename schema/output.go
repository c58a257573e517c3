package schema

import "regexp"

// outputMarker precedes the application output that hosts up to release 0.6 append to a message.
var outputMarker = regexp.MustCompile(`; (output|last output|it wrote|it wrote last): `)

// CutOutput splits a message that a host of release 0.6 has sent or stored, where the application's output starts.
func CutOutput(text string) (message, output string) {
	at := outputMarker.FindStringIndex(text)
	if at == nil {
		return text, ""
	}
	return text[:at[0]], text[at[1]:]
}

// JoinOutput appends an application's output, if there is any, to a message. The result is only for display: never send or store it,
// because reading a message needs no permission for logs.
func JoinOutput(message, output string) string {
	if output == "" {
		return message
	}
	return message + "; output: " + output
}
