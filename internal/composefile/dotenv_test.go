package composefile

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
)

func TestEnvFileNamesCutValuesAndPrintsNoPartOfThem(t *testing.T) {
	const text = "SECRET_KEY=k3$hidden!p\nHASH=\"$2b$12$hidden2\"\nQUOTED='$kept'\n"
	var log strings.Builder
	logrus.SetOutput(&log)
	_, warnings, err := ReadEnvFile(filepath.Join(tree{".env": text}.write(t, t.TempDir()), ".env"))
	must(t, err)
	_, refusal := ParseEnvFile(".env", []byte(text))
	for _, message := range []any{warnings, refusal} {
		assertContains(t, fmt.Sprint(message, log.String()), "dropped from HASH, SECRET_KEY;", "single quotes", "!hidden")
	}
}

func TestEnvFileLineEnds(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"LF": "# c\nA=1\nB=2\n", "CRLF": "# c\r\nA=1\r\nB=2\r\n", "CR": "# c\rA=1\rB=2\r", "CR and a final LF": "A=1\rB=2\n",
	} {
		got, err := ParseEnvFile(".env", []byte(text))
		must(t, err)
		if want := map[string]string{"A": "1", "B": "2"}; !maps.Equal(got, want) {
			t.Errorf("%s: values = %q, want %q", name, got, want)
		}
	}
}
