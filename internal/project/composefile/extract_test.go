package composefile

import (
	"maps"
	"strings"
	"testing"
)

func isGiven(name string) bool { return name == "WEB_GIVEN" }

var extractions = []struct {
	name, text, want string // want is empty if the file is encoded again
	values           map[string]string
}{
	{
		"mapping", "services:\n\n  db:\n    environment: {É: true, PASSWORD: 1234, TOKEN: 'a$$b c'} # keep\n",
		"services:\n\n  db:\n    environment: {É: true, PASSWORD: \"${DB_PASSWORD}\", TOKEN: \"${DB_TOKEN}\"} # keep\n",
		map[string]string{"DB_PASSWORD": "1234", "DB_TOKEN": "a$b c"},
	},
	{
		"list", "services:\n  web:\n    environment:\n      - GIVEN=a=b\n      - PORT=80\n      - PASSED\n      - KEY=${KEY:?}\n",
		"services:\n  web:\n    environment:\n      - \"GIVEN=${WEB_GIVEN_}\"\n      - PORT=80\n      - PASSED\n      - KEY=${KEY:?}\n",
		map[string]string{"WEB_GIVEN_": "a=b"},
	},
	{
		"shared", "x-env: &env\n  KEY: canary\nservices:\n  a: {environment: *env}\n  b: {environment: {<<: *env, EMPTY: }}\n",
		"x-env: &env\n  KEY: \"${A_KEY}\"\nservices:\n  a: {environment: *env}\n  b: {environment: {<<: *env, EMPTY: }}\n",
		map[string]string{"A_KEY": "canary"},
	},
	{
		"Coolify", "services:\n  a:\n    environment: [SERVICE_URL_A=/api, KEY=canary]\n  b:\n    command: run $KEY $SERVICE_PASSWORD_B\n",
		"services:\n  a:\n    environment: [SERVICE_URL_A=/api, \"KEY=${KEY}\"]\n  b:\n    command: run $KEY $SERVICE_PASSWORD_B\n",
		map[string]string{"KEY": "canary"},
	},
	{
		"mixed", "services:\n  a:\n    environment:\n      - URL=db://u:canary@${HOST:-db}/x\n      - B=${PW:-canary2}\n",
		"services:\n  a:\n    environment:\n      - \"URL=db://u:${A_URL}@${HOST:-db}/x\"\n      - \"B=${PW:-${A_B}}\"\n",
		map[string]string{"A_URL": "canary", "A_B": "canary2"},
	},
	{"block", "services:\n  a:\n    environment:\n      KEY: |\n        canary\n        more\n", "", map[string]string{"A_KEY": "canary\nmore\n"}},
	{"anchor", "services:\n  a:\n    environment: {KEY: &k canary, TOKEN: *k}\n", "", map[string]string{"A_KEY": "canary"}},
}

func TestExtractEnvironment(t *testing.T) {
	for _, test := range extractions {
		got, values, err := ExtractEnvironment(test.text, isGiven)
		if err != nil || !maps.Equal(values, test.values) {
			t.Errorf("%s: values = %q, %v, want %q", test.name, values, err, test.values)
		}
		if strings.Contains(got, "canary") || (test.want != "" && got != test.want) {
			t.Errorf("%s: file = %q, want %q", test.name, got, test.want)
		}
	}
	if _, _, err := ExtractEnvironment("services: &s {a: {<<: *s}}", isGiven); err == nil {
		t.Error("a file that contains itself was accepted")
	}
}

// The result is valid YAML, with nothing left to extract.
func FuzzExtractEnvironment(f *testing.F) {
	for _, test := range extractions {
		f.Add(test.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		once, _, err := ExtractEnvironment(text, isGiven)
		if err != nil {
			return
		}
		if _, left, err := ExtractEnvironment(once, isGiven); err != nil || len(left) > 0 {
			t.Errorf("%q became %q, which has %q, %v", text, once, left, err)
		}
	})
}
