package machines

import (
	"strings"
	"testing"
)

func FuzzParseBMCCredentials(f *testing.F) {
	f.Add(`p="$x #\`)
	f.Fuzz(func(t *testing.T, want string) {
		_, got, err := parseBMCCredentials("# rack b\r\nBMC_USER=admin\r\nBMC_PASSWORD=" + want + "\r\n")
		if want != "" && !strings.Contains(want, "\n") && (got != want || err != nil) {
			t.Errorf("password = %q, %v; want %q", got, err, want)
		}
	})
}
