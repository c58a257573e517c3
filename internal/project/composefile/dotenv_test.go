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
	_, fromFile := ReadEnvFile(filepath.Join(tree{".env": text}.write(t, t.TempDir()), ".env"))
	_, pasted := ParseEnvFile(".env", []byte(text))
	for _, refusal := range []error{fromFile, pasted} {
		assertContains(t, fmt.Sprint(refusal, log.String()), "dropped from HASH, SECRET_KEY;", "single quotes", "!hidden")
	}
}

func TestEnvFileRefusesEveryDollarSignThatComposeDrops(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"within a password":       `KEY=k7$hidden`,
		"at the start":            `KEY=$hidden`,
		"in braces":               `KEY=a${hidden}`,
		"in double quotes":        `KEY="a$hidden"`,
		"doubled":                 `KEY=pa$$hidden`,
		"doubled at the end":      `KEY=hidden$$`,
		"doubled in quotes":       `KEY="pa$$hidden"`,
		"doubled before a name":   "A=1\nKEY=hidden$$A",
		"doubled before a brace":  `KEY=pa$${hidden`,
		"unclosed brace":          `KEY=a${hidden`,
		"unclosed default":        `KEY=a${b-hidden`,
		"required":                `KEY=a${hidden?x}`,
		"backslash without quote": `KEY=a\$hidden`,
		"escaped backslash":       `KEY="a\\$hidden"`,
		"later line":              "KEY=${hidden}\nhidden=1",
		"itself":                  `KEY=hidden$KEY`,
		"default on another line": "A=${hidden:-1}\nKEY=a$hidden",
		"within a default":        `KEY=${A:-$hidden}`,
		"on a second line":        "KEY=\"a\n$hidden\"",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ParseEnvFile(".env", []byte(text))
			assertContains(t, fmt.Sprint(err), "a $ would be dropped from KEY;", "!hidden")
		})
	}
}

func TestEnvFileKeepsLiteralsAndExpandsItsOwnNames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ value, want string }{
		"as in Laravel":      {`"${APP_NAME}"`, "My Shop"},
		"without braces":     {`$APP_NAME!`, "My Shop!"},
		"an empty variable":  {`"${EMPTY}"`, ""},
		"a quoted password":  {`db://${PASSWORD}@db`, "db://pa$$w$ord@db"},
		"default":            {`${UNSET:-${APP_NAME}}`, "My Shop"},
		"required":           {`${APP_NAME:?}`, "My Shop"},
		"single quotes":      {`'k7$Rv $$ ${a} ${ "b" # c'`, `k7$Rv $$ ${a} ${ "b" # c`},
		"escaped":            {`"k7\$Rv \$\$ \${a}"`, "k7$Rv $$ ${a}"},
		"escaped, then used": {`"\$$APP_NAME"`, "$My Shop"},
		"no name follows":    {`$2$ 5$!$`, "$2$ 5$!$"},
		"in a comment":       {`a#b # $unset $$`, "a#b"},
		"several lines":      {"'a\n$b'", "a\n$b"},
	} {
		text := "# costs $$\nAPP_NAME=\"My Shop\"\nEMPTY=\nPASSWORD='pa$$w$ord'\nKEY=" + c.value
		for form, text := range map[string]string{"clean": text, "with a BOM and CRLF": "\ufeff" + strings.ReplaceAll(text+"\n", "\n", "\r\n")} {
			t.Run(name+", "+form, func(t *testing.T) {
				got, err := ParseEnvFile(".env", []byte(text))
				must(t, err)
				if got["KEY"] != c.want {
					t.Errorf("value = %q, want %q", got["KEY"], c.want)
				}
			})
		}
	}
}

func TestComposeProjectRefusesEnvFilesThatLoseText(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ file, text, want string }{
		".env":            {".env", "KEY=pa$$hidden", "dropped from KEY;"},
		"env_file":        {"web.env", "KEY=k7$hidden", "dropped from KEY;"},
		"Latin-1 in .env": {".env", "# caf\xe9\nA=1\nKEY=hidden\xe9", "characters would be lost from KEY;"},
	} {
		t.Run(name, func(t *testing.T) {
			files := tree{"compose.yaml": webWith("    env_file: web.env\n"), "web.env": "A=1"}
			files[c.file] = c.text
			_, expanded := expandShop(t, files, ".", "")
			_, imported := Import(t.Context(), Options{Name: "shop", Files: []string{filepath.Join(files.write(t, t.TempDir()), "compose.yaml")}})
			for _, err := range []error{expanded, imported} {
				assertContains(t, fmt.Sprint(err), c.file, c.want, "!hidden")
			}
		})
	}
}

func TestImportRefusesEnvFilesThatTheNodeWouldMisread(t *testing.T) {
	t.Parallel()
	files := tree{".env": "ROOT=1", "root.env": "A=${ROOT}", "first.env": "A=${OWN}", "second.env": "B=${A}"}
	for envFiles, want := range map[string]string{
		"root.env": "dropped from A;", "[first.env, second.env]": "<nil>", "[first.env, {path: second.env, format: raw}]": "must have one format",
	} {
		_, err := importComposeText(t, composeFileWithService("environment: {OWN: a}, env_file: "+envFiles), files)
		assertContains(t, fmt.Sprint(err), want)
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
