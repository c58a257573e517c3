package secrets

import (
	"regexp"
	"slices"
	"testing"
)

func TestGeneratedSecretHasItsFormat(t *testing.T) {
	for format, pattern := range map[string]string{
		"": `[\w-]{43}`, "alphanumeric:128": `[A-Za-z0-9]{128}`, "letters:16": `[a-z]{16}`, "hex:64": `[0-9a-f]{64}`, "base64:32": `[A-Za-z0-9+/]{43}=`,
	} {
		first, second := generateInFormat(format), generateInFormat(format)
		if !regexp.MustCompile("^"+pattern+"$").Match(first) || slices.Equal(first, second) {
			t.Errorf("format %q: values = %s and %s, want different ones like %s", format, first, second, pattern)
		}
	}
}
