package userdata

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/schema"
)

const header = "#cloud-config\n"

var awkwardValues = []string{
	"first line\nsecond line\nthird line\n", "a\n\n", "  indented\r\n\ttab", `it's "quoted" \n`, "a: b #c", "a, b]", "x\nruncmd: [reboot]",
	"0123", "no", "", "=", "<<", "${secret.key} $${x} $HOME `id`", "é 🔑\u2028\u0085\ufeff", "\xff\xfe", "plain",
}

func fillWith(text, value string) (string, error) {
	return fill(text, func(schema.Reference) ([]byte, error) { return []byte(value), nil })
}

func FuzzSecretArrivesUnchanged(f *testing.F) {
	for _, value := range awkwardValues {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for place, want := range map[string]any{
			"${secret.key}": value, `"${secret.key}"`: value, "'$${a} ${secret.key}'": "${a} " + value, "[${secret.key}]": []any{value},
			"|-\n  ${secret.key}": value, "|\n  ${secret.key}": strings.TrimSuffix(value, "\n") + "\n", "a # ${secret.key}": "a",
		} {
			filled, err := fillWith(header+"key: "+place+"\nlast: 1\n", value)
			if err != nil {
				t.Fatalf("%q in %q: %v", value, place, err)
			}
			var got map[string]any
			if err := yaml.Unmarshal([]byte(filled), &got); err != nil || !reflect.DeepEqual(got, map[string]any{"key": want, "last": 1}) {
				t.Errorf("%q in %q = %q, %v; want the key to be %q", value, place, filled, err, want)
			}
		}
	})
}

func TestFill(t *testing.T) {
	for _, c := range []struct{ text, value, want string }{
		{header + "# kept\na:   [${secret.key}]\n", "token", header + "# kept\na:   [token]\n"},
		{header + "port: ${port}\n", "80", header + "port: 80\n"},
		{header + "a: ${secret.key}\nb: yes\nc: 0644\nd: 'on'\ne:\n", "no", header + "\"a\": \"no\"\n\"b\": yes\n\"c\": 0644\n\"d\": \"on\"\n\"e\": null\n"},
		{"#!/bin/sh\ncat <<'END'\n${secret.key}END\n", "a: b\nc\n", "#!/bin/sh\ncat <<'END'\na: b\nc\nEND\n"},
		{
			multipartStart + "a: ${secret.key}\n--b\n\n#!/bin/sh\n${secret.key}\n--b--\n", "x\ny",
			multipartStart + header + "\"a\": \"x\\ny\"\n\n--b\n\n#!/bin/sh\nx\ny\n--b--\n",
		},
		{"## template: jinja\n{{ a }} ${secret.key}", "token", "## template: jinja\n{{ a }} token"},
	} {
		if got, err := fillWith(c.text, c.value); err != nil || got != c.want {
			t.Errorf("%q with %q = %q, %v; want %q", c.text, c.value, got, err, c.want)
		}
	}
	_, err := fillWith("## template: jinja\n"+header+"a: ${secret.key}", "hidden\nvalue")
	if err == nil || !strings.Contains(err.Error(), "${secret.key} has a line break") || strings.Contains(err.Error(), "hidden") {
		t.Errorf("error = %v, want one with the reference, but not its value", err)
	}
}

func TestLoadCombinesTheDeclaredFiles(t *testing.T) {
	target := filepath.Join(t.TempDir(), "user-data")
	files, err := Files(target, header+"a: [${name}, ${secret.name}, ${name}]\n")
	if err != nil || len(files) != 3 {
		t.Fatalf("files = %+v, %v; want the template and two values", files, err)
	}
	for _, file := range files {
		if file.Content != nil {
			if _, err := Load(target); err == nil {
				t.Errorf("Load succeeded without %s", file.Target)
			}
			file.Data = []byte(map[string]string{"${name}": "one", "${secret.name}": "two"}[*file.Content])
		}
		if err := os.WriteFile(file.Target, file.Data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := Load(target); string(got) != header+"a: [one, two, one]\n" {
		t.Errorf("user data = %q, %v; want one, two, one", got, err)
	}
}

const multipartStart = "Content-Type: multipart/mixed; boundary=b\nMIME-Version: 1.0\n\n--b\n\n#!/bin/sh\n--b\nContent-Type: text/cloud-config\n\n"

// checkCases maps user data to a part of its error, or to "" if it is valid.
var checkCases = map[string]string{
	header: "", header + "---\n": "", header + "a: &x {b: 1}\nc: {<<: *x, b: !!binary YQ==}\n": "",
	header + "a: |\n  x:\n  \ty\nb: '\t' # \t\r\n": "", multipartStart + "a: 1\n": "", multipartStart + "a: 1\n--b--\n": "",

	"## template: jinja\n" + header + "a: {{ b }}\n": "", "## template: jinja\n" + header + "{% if a %}\nb: 1\n{% endif %}\n": "",
	"## template: jinja\n" + header + "a: {{ b }}\nc: 'd\n": "line 4",

	"runcmd: []": "line 1: cloud-init would ignore",
	header + "runcmd:\n  - \"echo unclosed\n": "line 3",
	header + "runcmd:\n  - echo a: b\n":       "line 3: quote this command",
	header + "a: 1\nb: 2\na: 3\n":             `line 4: the key "a"`,
	header + "a: 2026-02-30\n":                "line 2: 2026-02-30 is not", header + "a: &.b\n": "line 2", header + "<<: a\n": "line 2: << needs",
	header + "- a\n":                       "line 2: expected a key",
	header + "a: 1\n---\nb: 2\n":           "line 3: a second",
	header + "a: !b c\n":                   "line 2: unknown tag",
	header + "a: {{ b }}\n":                "line 2: a key must be text",
	header + "a: 1\nb: c\t\n":              "line 3: a tab",
	header + "a: 1\nb:\tc\n":               "line 3",
	header + "a: [test, a, =, b]\n":        `line 2: quote "="`,
	header + "a: [http://b/?c]\n":          "line 2",
	header + "a: &x 1\nb: &x 2\n":          "line 3: the anchor",
	header + "a: 1\nb: *x\n":               "line 3",
	header + "a: \x1b\n":                   "line 2: has a control",
	multipartStart + "a: 1\na: 2\n--b--\n": "part 2: line 2",
}

func TestCheckNamesTheLine(t *testing.T) {
	for text, want := range checkCases {
		if err := Check(text); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("Check(%q) = %v, want %q", text, err, want)
		}
	}
}

func FuzzAcceptedTemplateStaysValid(f *testing.F) {
	for text := range checkCases {
		f.Add(text + "z: ${secret.key}\n")
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := Files("/user-data", text); err != nil || formatOf(text) != formatCloudConfig {
			return
		}
		filled, err := fill(text, func(r schema.Reference) ([]byte, error) { return []byte("a: '\n\"" + r.String()), nil })
		if err == nil {
			_, err = parseYAML(filled)
		}
		if err != nil {
			t.Errorf("%q became %q: %v", text, filled, err)
		}
	})
}

func TestShellReadsEnvFile(t *testing.T) {
	for _, value := range awkwardValues {
		file := EnvFile([]string{"OTHER=1", ConfigPrefix + "a.b-c=" + value})
		got, err := exec.Command("sh", "-euc", "OTHER=\n"+file+`printf %s "$OTHER$a_b_c"`).CombinedOutput()
		if err != nil || string(got) != value {
			t.Errorf("value in %q = %q, %v; want %q", file, got, err, value)
		}
	}
}
