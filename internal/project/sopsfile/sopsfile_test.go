package sopsfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

var files = map[string]struct{ content, want string }{
	"valid.env":   {"#ENC[note]\nA=ENC[a,type:str]\nB=\nsops_mac=x\n", "[A B]"},
	"valid.yaml":  {"A: ENC[a,type:str]\nsops:\n  mac: x\n", "[A]"},
	"valid.json":  {`{"A": "ENC[a,type:str]", "sops": {}}`, "[A]"},
	"plain.env":   {"A=canary\n", "not encrypted"},
	"lines.env":   {"A=b\ncanary\n", "line 2 is not KEY=VALUE"},
	"twice.env":   {"A=b\nA=c\nsops_mac=x\n", "line 2 repeats a key"},
	"other.env":   {"B=ENC[b]\nsops_mac=x\n", `has no key "A"`},
	"both.env":    {"A=ENC[a]\nPLAIN=ENC[b]\nsops_mac=x\n", "in both mesh.json and both.env"},
	"number.yaml": {"A: ENC[a,type:float]\nsops: {}\n", "not a string"},
	"nested.json": {`{"A": {"B": "canary"}, "sops": {}}`, "move its values to the top level"},
	"nested.yaml": {"A:\n  B: canary\nsops: {}\n", "move its values to the top level"},
	"twice.yaml":  {"A: ENC[a]\nA: ENC[b]\nsops: {}\n", "line 2 repeats a key"},
	"two.yaml":    {"A: a\nsops: {}\n---\nB: b\n", "several YAML documents"},
	"text.yml":    {"canary", "not a YAML mapping"},
	"export.env":  {"A=ENC[a]\nexport B=ENC[b]\nsops_mac=x\n", `export.env: the key "export B" is not a variable's name`},
	"spaces.env":  {"A=ENC[a]\nB =ENC[b]\nsops_mac=x\n", `spaces.env: the key "B " is not a variable's name`},
	"added.env":   {"A=ENC[a]\nsops_unencrypted_suffix=_unencrypted\nB=canary\n", `added.env: the value of "B" is not encrypted`},
	"exempt.env":  {"A=ENC[a]\nB_unencrypted=b\nsops_unencrypted_suffix=_unencrypted\n", "[A B_unencrypted]"},
	"partly.yaml": {"A: ENC[a]\nB: b\nsops: {encrypted_regex: ^A$}\n", "[A B]"},
	"clear.yaml":  {"A: canary\nsops: {encrypted_regex: ^data$}\n", `clear.yaml: neither "A" nor any other value is encrypted`},
	".env.lines":  {"A=ENC[a]\nsops_mac=x\n", "[A]"},
	".env.whole":  {`{"data": "ENC[AES256_GCM,data:AA==,type:str]", "sops": {}}`, "--input-type dotenv"},
}

func load(name, content string) (Set, error) {
	return Load(&schema.Mesh{
		Config:  []schema.MeshConfig{{Module: "shop", Plain: map[string]string{"PLAIN": ""}, Files: []string{name}}},
		Secrets: []schema.MeshSecret{{From: name + "#A"}},
	}, func(string) ([]byte, error) { return []byte(content), nil })
}

func TestLoadListsKeysAndQuotesNoValue(t *testing.T) {
	for name, c := range files {
		t.Run(name, func(t *testing.T) {
			set, err := load(name, c.content)
			got := fmt.Sprint(set.Keys(name))
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) || strings.Contains(got, "canary") {
				t.Errorf("result = %s, want %s", got, c.want)
			}
		})
	}
}

// filledFile returns a file of nearly [MaxBytes], with as many keys as fit. line has a verb for the key's number.
func filledFile(start, line, end string) string {
	text := []byte(start)
	for i := 0; len(text)+len(line)+len(end)+10 < MaxBytes; i++ {
		text = fmt.Appendf(text, line, i)
	}
	return string(text) + end
}

// filesAtTheLimit returns a file of each format in which every value has the given padding.
func filesAtTheLimit(padding int) map[string]string {
	value := "ENC[" + strings.Repeat("a", padding)
	return map[string]string{
		"a.env":  filledFile("A=ENC[\n", "A%d="+value+"\n", "sops_mac=x\n"),
		"a.yaml": filledFile("A: ENC[\n", "A%d: "+value+"\n", "sops: {}\n"),
		"a.json": filledFile(`{"A": "ENC[",`, `"A%d":"`+value+`",`, `"sops": {}}`),
	}
}

func TestLoadLimitsTheNumberOfKeys(t *testing.T) {
	for name, content := range filesAtTheLimit(150) {
		if _, err := load(name, content); !errors.Is(err, errTooManyKeys) {
			t.Errorf("%s: error = %v, want %v", name, err, errTooManyKeys)
		}
	}
}

// BenchmarkLoadAtTheSizeLimit has a target of two seconds for each file, whether it is accepted or has too many keys.
func BenchmarkLoadAtTheSizeLimit(b *testing.B) {
	for outcome, c := range map[string]struct {
		padding int
		want    error
	}{"accepted": {200, nil}, "refused": {0, errTooManyKeys}} {
		for name, content := range filesAtTheLimit(c.padding) {
			b.Run(outcome+"/"+name, func(b *testing.B) {
				for b.Loop() {
					if _, err := load(name, content); !errors.Is(err, c.want) {
						b.Fatalf("error = %v, want %v", err, c.want)
					}
				}
			})
		}
	}
}

func TestDigestChangesWithWhatAValueDependsOn(t *testing.T) {
	digest := func(format, first string) string {
		digests, err := digestValues("a.env", []byte("A=ENC["+first+"]\nB=ENC[b]\nsops_mac=x\n"), format)
		if err != nil {
			t.Fatal(err)
		}
		return digests["B"]
	}
	released := schema.Digest([]byte("ENC[b]"))
	if digest("", "1") != released || digest(schema.EnvFileRaw, "2") != released {
		t.Error("the digest of a literal value differs from the one that earlier releases have recorded")
	}
	if first := digest(schema.EnvFileCompose, "1"); first == released || first == digest(schema.EnvFileCompose, "2") {
		t.Error("the digest of a Compose value does not change with the format and with earlier lines")
	}
}

func TestLoadRefusesAFormatForAnotherFile(t *testing.T) {
	for _, file := range []string{"typo.env", "a.yaml"} {
		_, err := Load(&schema.Mesh{
			Secrets: []schema.MeshSecret{{From: "a.yaml#A"}}, EnvFiles: []schema.MeshEnvFile{{File: file, Format: schema.EnvFileCompose}},
		}, func(string) ([]byte, error) { return []byte(files["valid.yaml"].content), nil })
		if want := file + ` is in "env-files"`; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestHasCiphertext(t *testing.T) {
	const value = CiphertextPrefix + "AA==]"
	for text, want := range map[string]bool{
		"A=" + value: true, "A: " + value: true, `{"A": "` + value + `"}`: true, "B=b\r\nexport A='" + value: true,
		"A=b": false, "# A=" + value: false, `DOCUMENT={"A": "` + value + `"}`: false,
	} {
		if got := HasCiphertext([]byte(text)); got != want {
			t.Errorf("HasCiphertext(%q) = %t, want %t", text, got, want)
		}
	}
}

func TestIsOfflineEnvFile(t *testing.T) {
	const age = "sops_age__list_0__map_enc=x\n"
	for metadata, want := range map[string]bool{
		age: true, "sops_key_groups__list_0__map_age__list_0__map_enc=x\n": true,
		"": false, age + "sops_hc_vault__list_0__map_enc=x\n": false, age + "sops_key_groups__list_0__map_kms__list_0__map_enc=x\n": false,
	} {
		if got := IsOfflineEnvFile("a.env", []byte("A=ENC[a]\nsops_mac=x\n"+metadata)); got != want {
			t.Errorf("IsOfflineEnvFile with %q = %t, want %t", metadata, got, want)
		}
	}
}

func FuzzLoad(f *testing.F) {
	for _, c := range files {
		f.Add(c.content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		for _, name := range []string{"a.env", "a.json", "a.yaml"} {
			variables, _ := ListVariables(name, []byte(content))
			for _, variable := range variables {
				if !variableName.MatchString(variable) {
					t.Errorf("%s lists the invalid variable %q", name, variable)
				}
			}
			set, _ := load(name, content)
			for _, key := range set.Keys(name) {
				if (key == "sops" && name != "a.env") || set.Digest(Reference(name, key)) == "" {
					t.Errorf("%s lists %q, which is not a value", name, key)
				}
			}
		}
	})
}
