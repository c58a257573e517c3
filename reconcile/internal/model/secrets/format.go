package secrets

import (
	"crypto/rand"
	"encoding/base64"
	"strconv"
	"strings"
)

var alphabets = map[string]string{
	"alphanumeric": "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789",
	"letters":      "abcdefghijklmnopqrstuvwxyz",
	"hex":          "0123456789abcdef",
}

// generateInFormat returns a random value in a [schema.OwnSecret.Format], which the manifest's parser has validated.
func generateInFormat(format string) []byte {
	if format == "" {
		return []byte(generateSecret())
	}
	kind, digits, _ := strings.Cut(format, ":")
	size, _ := strconv.Atoi(digits)
	value := make([]byte, size)
	_, _ = rand.Read(value) // never fails
	if kind == "base64" {
		return base64.StdEncoding.AppendEncode(nil, value)
	}
	alphabet := alphabets[kind]
	for i := range value {
		for int(value[i]) >= 256-256%len(alphabet) { // these bytes would favour the first characters
			_, _ = rand.Read(value[i : i+1])
		}
		value[i] = alphabet[int(value[i])%len(alphabet)]
	}
	return value
}
