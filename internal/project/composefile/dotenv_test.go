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

func TestEnvFileAsJSONHasLiteralValues(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ value, want string }{
		"dollar sign": {`"a$8b#c ${d}"`, "a$8b#c ${d}"},
		"lines":       {`"-----BEGIN X-----\nAAAA\r\n"`, "-----BEGIN X-----\nAAAA\r\n"},
		"nested JSON": {`"{\"private_key\":\"AAA\\nBBB\\n\"}"`, `{"private_key":"AAA\nBBB\n"}`},
		"quotes":      {"\"it's `here`!\"", "it's `here`!"},
		"backslash":   {`"^\\d+$"`, `^\d+$`},
		"long number": {"12345678901234567890.10", "12345678901234567890.10"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ParseEnvFile("heroku.json", []byte("\ufeff{\r\n\"A\": "+c.value+" }"))
			must(t, err)
			if got["A"] != c.want {
				t.Errorf("value = %q, want %q", got["A"], c.want)
			}
		})
	}
}

func TestEnvFileAsJSONIsRefusedWithoutItsValues(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ text, want string }{
		"trailing comma": {"{\"A\": \"hidden\",\n}", "line 2: invalid JSON"},
		"object":         {`{"A": {"B": "hidden"}}`, `"A" is an object`},
		"Latin-1":        {"{\"A\": \"hidden\xe9\"}", "save the file as UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ParseEnvFile("heroku.json", []byte(c.text))
			assertContains(t, fmt.Sprint(err), c.want, "!hidden")
		})
	}
}

func FuzzParseEnvFile(f *testing.F) {
	for _, seed := range []string{`{"A": "b", "C": 1}`, "A='b'\n", "\xff\xfe{\x00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if values, err := ParseEnvFile(".env", []byte(text)); err != nil && values != nil {
			t.Errorf("values = %q with the error %v, want none", values, err)
		}
	})
}
